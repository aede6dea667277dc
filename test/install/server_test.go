package install

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/guide"
)

func TestMain(m *testing.M) { cluster.Main(m) }

const patience = 2 * time.Minute

const buildPackages = "ARCHES=amd64 TOOLCHAIN=local tools/package/build"

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// host runs a script on the test machine, at the top of the repository.
func host(t testing.TB, script string, args ...string) string {
	t.Helper()
	cmd := exec.Command("bash", append([]string{"-ec", script, "bash"}, args...)...)
	cmd.Dir = "../.."
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%s%v", script, out, err)
	}
	return strings.TrimSpace(string(out))
}

// An image is the layers of a root file system, as overlayfs takes them.
type image string

// newImage has no clsync installed. In /root are the packages, and in /root/old Debian's 0.4.5.
func newImage(t *testing.T) image {
	cluster.Need(t, "debootstrap", "lxc-start")
	debian, dir := cluster.Debian(t, "systemd-sysv", "openssh-server", "rsync", "clsync"), t.TempDir()
	host(t, `mkdir "$2"/{upper,work,root}
mount -t overlay overlay -o "lowerdir=$1,upperdir=$2/upper,workdir=$2/work" "$2/root"
trap 'umount "$2/root"' EXIT
DIST=$2/root/root `+buildPackages+`
chroot "$2/root" sh -ec '
	cd /root
	sha256sum -c SHA256SUMS
	echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/fast
	dpkg --purge clsync
	mkdir -p old .ssh
	cp /var/cache/apt/archives/clsync_0.4.5*.deb old
	ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519
	cp .ssh/id_ed25519.pub .ssh/authorized_keys
	echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >.ssh/known_hosts
	# The servers reach nothing but each other, and leave the kernel alone.
	rm -f /etc/resolv.conf /etc/hostname /etc/apt/sources.list
	systemctl mask systemd-sysctl systemd-binfmt systemd-modules-load systemd-pstore systemd-journald-audit.socket getty.target timers.target
'`, debian, dir)
	return image(dir + "/upper:" + debian)
}

// A server is a container that boots systemd.
type server struct {
	t        *testing.T
	name     string
	dir, net string
	id       string // of the container: its control groups are the whole machine's
}

type servers []*server

// boot starts server1 and so on, on a network of their own. mounts are lines as in fstab.
func (im image) boot(t *testing.T, count int, mounts ...string) (all servers) {
	net, err := cluster.NewNetwork(count)
	must(t, err)
	t.Cleanup(func() { must(t, net.Close()) })
	hosts := "127.0.0.1 localhost\n"
	for i := range count {
		hosts += fmt.Sprintf("%s server%d\n", net.Addr(i), i+1)
	}
	for i := range count {
		s := &server{t: t, name: fmt.Sprint("server", i+1), dir: t.TempDir(), net: net.Namespace(i), id: "clsync-" + rand.Text()[:8]}
		host(t, `cd "$2"; mkdir upper work root srv "$3"
mount -t overlay overlay -o "lowerdir=$1,upperdir=$2/upper,workdir=$2/work" root
echo "$4" >root/etc/hosts`, string(im), s.dir, s.id, hosts)
		t.Cleanup(func() { host(t, `umount -l "$1/root"`, s.dir) })
		config := fmt.Sprintf(`lxc.uts.name = %s
lxc.rootfs.path = %s/root
lxc.net.0.type = none
lxc.apparmor.profile = unchanged
lxc.mount.auto = proc:mixed sys:ro cgroup:mixed
lxc.cap.drop = sys_module sys_time sys_rawio mac_admin mac_override
lxc.signal.halt = SIGRTMIN+4
lxc.pty.max = 16
`, s.name, s.dir)
		for _, m := range append(mounts, s.dir+"/srv srv none bind") {
			config += "lxc.mount.entry = " + m + ",create=dir 0 0\n"
		}
		must(t, os.WriteFile(filepath.Join(s.dir, s.id, "config"), []byte(config), 0o644))
		t.Cleanup(func() { _, _ = s.lxc("stop", "--kill") }) // it may never have started
		s.start()
		all = append(all, s)
	}
	return all
}

func (s *server) lxc(verb string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{"--net=" + s.net, "lxc-" + verb, "-P", s.dir, "-n", s.id}, args...)...)
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *server) start() {
	s.t.Helper()
	if out, err := s.lxc("start", "-o", s.dir+"/log"); err != nil {
		s.t.Fatalf("boot %s: %v\n%s%s", s.name, err, out, host(s.t, `cat "$1/log"`, s.dir))
	}
	s.until("systemctl is-active multi-user.target")
}

func (s *server) reboot() {
	s.t.Helper()
	if out, err := s.lxc("stop", "--nokill", "-t", "120"); err != nil {
		s.t.Fatalf("shut down %s: %v\n%s", s.name, err, out)
	}
	s.start()
}

// sh runs a script as root does who is logged in. It ends at the first command that fails.
func (s *server) sh(script string) (string, error) {
	return s.lxc("attach", "--clear-env", "-v", "HOME=/root", "--", "bash", "-c", "cd; . /etc/profile; set -eo pipefail\n"+script)
}

func (s *server) fatal(script, out string, err error) {
	s.t.Helper()
	logs, _ := s.sh("journalctl -n 30 -u 'clsync*'; clsync status") // it need not be installed
	s.t.Fatalf("%s# %s\n%s%v\n%s", s.name, script, out, err, logs)
}

func (s *server) must(script string) string {
	s.t.Helper()
	out, err := s.sh(script)
	if err != nil {
		s.fatal(script, out, err)
	}
	return strings.TrimSpace(out)
}

// until runs a script until it succeeds.
func (s *server) until(script string) {
	s.t.Helper()
	s.expect(script, "", patience)
}

// expect runs a script until it succeeds and prints what a page shows, for so long at most.
func (s *server) expect(script, prints string, limit time.Duration) {
	s.t.Helper()
	for deadline := time.Now().Add(limit); ; time.Sleep(200 * time.Millisecond) {
		out, err := s.sh(script)
		if err == nil && !guide.Printed(prints).MatchString(out) {
			err = fmt.Errorf("and not:\n%s", prints)
		}
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.fatal(script, out, err)
		}
	}
}

func part(t *testing.T, page, heading string) []guide.Step {
	t.Helper()
	steps := guide.Read(t, page)[heading]
	if len(steps) == 0 {
		t.Fatalf("%s has no commands under %q", page, heading)
	}
	return steps
}

// follow runs the commands under some headings of a page, each where the page says.
func (all servers) follow(page string, headings ...string) {
	t := all[0].t
	t.Helper()
	for _, heading := range headings {
		for _, step := range part(t, page, heading) {
			if len(step.Servers) == 0 {
				t.Fatalf("%s does not say where to run: %s", page, step.Command)
			}
			limit := time.Duration(0)
			if step.Repeatable() {
				limit = patience
			}
			for _, name := range step.Servers {
				all[name[len(name)-1]-'1'].expect(step.Command, step.Prints, limit)
			}
		}
	}
}

// install runs a part of docs/install.md on this server, in a folder.
func (s *server) install(heading, dir string) {
	s.t.Helper()
	for _, step := range part(s.t, "docs/install.md", heading) {
		s.must("cd " + dir + "\n" + step.Command)
	}
}

// replicate sees a change travel from each server to all others. The file is large, so that
// rsync carries it: whole at first, then as a delta.
func (all servers) replicate() {
	all[0].t.Helper()
	for _, from := range all {
		sum := from.must("cd /srv/www; [ -e large ] || head -c 5M /dev/urandom >large; date +%N >>large; md5sum /srv/www/large")
		for _, to := range all {
			to.until("echo '" + sum + "' | md5sum -c")
		}
	}
	for _, s := range all {
		s.until("clsync status")
	}
}
