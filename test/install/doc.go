// Package install tests the packages and the commands of the manual on clean Debian 12 systems:
// containers with systemd, sshd and the distribution's rsync 3.2.7, and without Go.
package install
