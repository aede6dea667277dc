package signature

import "golang.org/x/sys/unix"

// errCorrupted is what a file system says of its own damaged structures.
const errCorrupted = unix.EUCLEAN
