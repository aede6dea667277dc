// Package control is how people and scripts query and command a running node.
//
// The daemon serves HTTP on a unix socket, and the kernel identifies the caller. Root, the daemon's
// user and the operators' group may read; only the first two may change anything. There is no other
// way in, except that metrics can also be served on a loopback address.
//
// An Engine supplies the raw Status. The files problems*.go turn it into the sentences that "clsync
// status" prints.
//
// File names are bytes. In every response they are escaped as Go escapes them (without the quotes), so
// that no name can steer a terminal or break JSON. For names that are not UTF-8, path_b64 has the
// bytes.
package control
