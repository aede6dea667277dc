package config

import (
	"fmt"
	"strings"
)

// sandbox lists the folders that are read-only or private in the packaged systemd service.
var sandbox = []struct{ folder, how, set string }{
	{"/usr", "cannot be written to by", "ReadWritePaths=%s"},
	{"/boot", "cannot be written to by", "ReadWritePaths=%s"},
	{"/efi", "cannot be written to by", "ReadWritePaths=%s"},
	{"/tmp", "is another folder for", "PrivateTmp=no"},
	{"/var/tmp", "is another folder for", "PrivateTmp=no"},
}

// Sandboxed says why the packaged service cannot use a path, and how to change that; "" if it can.
func Sandboxed(path string) string {
	for _, s := range sandbox {
		if within(path, s.folder) {
			return fmt.Sprintf("%q %s the service: systemctl edit clsync, write [Service] and %s there, then systemctl restart clsync",
				path, s.how, strings.ReplaceAll(s.set, "%s", path))
		}
	}
	return ""
}
