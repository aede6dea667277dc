package node

import (
	"net"
	"strconv"
)

func port(a net.Addr) int {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.Port
	}
	return 0
}

// host returns the host of host:port, or all of s where there is no port.
func host(s string) string {
	if h, p, err := net.SplitHostPort(s); err == nil {
		if _, err := strconv.Atoi(p); err == nil {
			return h
		}
	}
	return s
}
