package verdict

import (
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/rules"
)

// NoisePatterns are paths that machines write by themselves, so a recent change does not show that
// somebody worked on that side. They are read as in a .gitignore, at any depth.
var NoisePatterns = []string{
	// logs
	"**/var/log/", "**/log/journal/", "*.log", "*.log.*", "*.journal",
	"wtmp", "btmp", "utmp", "lastlog", "**/var/lib/logrotate/",
	// caches
	"**/var/cache/", ".cache/", "__pycache__/", "*.pyc", "**/var/lib/apt/lists/", "**/var/lib/mlocate/", "**/var/lib/plocate/",
	// locks and temporary files
	"*.pid", "*.lock", "*.lck", "lock", "lockfile", "**/var/lock/", "**/var/run/", "**/rootfs/run/", "/run/",
	"**/var/tmp/", "**/rootfs/tmp/", "/tmp/", "*.swp", "*.swo", "*~", ".nfs*",
	// what a machine that is idle goes on writing
	"**/var/lib/systemd/", "**/var/lib/dhcp/", "**/var/lib/dhcpcd/", "**/var/lib/ntp/", "**/var/lib/chrony/",
	"**/var/lib/NetworkManager/", "**/etc/resolv.conf", "**/etc/adjtime",
}

var patterns = func() *rules.Rules {
	r, err := rules.Compile(NoisePatterns, nil)
	if err != nil {
		panic(err) // the patterns are constant
	}
	return r
}()

// noise tells whether a change says nothing about which side was in use last: a change to a folder's
// own metadata, a path in NoisePatterns, or a file from a package.
func noise(c Change, since *time.Time) bool {
	switch {
	case c.Folder && (c.Kind == Metadata || c.Kind == Edited):
		return true
	case patterns.Ignored(signature.Path(c.Path), c.Folder):
		return true
	}
	return packaged(c, since)
}

// packageAge is how much older than its arrival a file's mtime must be for the file to count as packaged.
const packageAge = 24 * time.Hour

// packaged tells whether a file's mtime looks like a package's build date: whole seconds, and long
// before the file arrived. That is true of 93 % of the files of a fresh Debian system.
func packaged(c Change, since *time.Time) bool {
	if c.Kind != Created && c.Kind != Edited || c.Folder || c.Mtime == nil || c.Mtime.Nanosecond() != 0 {
		return false
	}
	came := c.Seen
	if came == nil {
		came = since
	}
	return came != nil && came.Sub(*c.Mtime) > packageAge
}
