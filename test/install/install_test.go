package install

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

func TestInstalled(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("the manual's commands name the packages for amd64")
	}
	im := newImage(t)
	for name, test := range map[string]func(*testing.T, image){
		"readme": readme, "upgrade": upgrade, "unpackaged": unpackaged, "classic": overClassic, "migrating": migrating, "rsync": oldRsync,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, im)
		})
	}
}

const (
	fromPackage = "From a package"
	listTree    = "find /srv/www -mindepth 1 -name .clsync -prune -print -o -printf '%p %i %C@\\n' | sort"
)

// Two servers by the README alone. They reboot, a third comes, goes and is replaced, the key
// changes, and one is purged.
func readme(t *testing.T, im image) {
	all := im.boot(t, 3)
	pair := all[:2]
	all.follow("README.md", "Install, and join two servers")
	all[1].must(`grep '^seeds = ."10.99.0.1:7371"' /etc/clsync/clsync.toml; clsync status --json | grep '"rsync": "3.2'`)
	pair.replicate()
	for _, s := range pair {
		s.reboot()
	}
	pair.replicate()
	all.follow("docs/configuration.md", "Configuration")

	for range 2 {
		all[2].install(fromPackage, ".")
		all[2].must(`[ -z "$(find /etc/systemd -name 'clsync*')$(pidof clsync)" ]`)
		all.follow("docs/nodes.md", "Adding a node")
		all.replicate()
		all.follow("docs/nodes.md", "Removing a node")
		all[2].must("apt purge -y clsync; rm -r /srv/www")
	}
	all.follow("docs/nodes.md", "Changing the cluster key")
	all[1].must(`[ "$(stat -c %a /etc/clsync/*.key)" = 600 ]`)
	pair.replicate()

	before := all[1].must(listTree)
	all.follow("docs/install.md", "Removing")
	if after := all[1].must(listTree); after != before {
		t.Errorf("the tree was\n%s\nand is\n%s", before, after)
	}
	if left := all[1].must("find /etc /usr /var/lib -name '*clsync*'; pidof clsync || :"); left != "" {
		t.Errorf("left behind:\n%s", left)
	}
}

// The first release runs from an earlier package, with its rsync, and is upgraded while a program writes.
func upgrade(t *testing.T, im image) {
	old, before := cluster.FirstRelease(t), t.TempDir()
	host(t, "DIST=$1 VERSION=0.9.0 "+buildPackages, before)
	all := im.boot(t, 2, before+" root/before none bind,ro")
	for _, s := range all {
		s.must("apt install -y ./before/*.deb")
	}
	all.follow("docs/two-servers.md", "Joining")
	all[1].must("clsync status | grep '1 only here, 1 only there, 1 different, 0 equal'")
	all.follow("docs/two-servers.md", "A conflict")
	host(t, `install "$1" "$2/clsync"; install "$(command -v rsync)" "$2"`, old, all[1].dir+"/root/usr/bin")
	all[1].must("systemctl restart clsync")
	all.replicate()

	all[0].must(`systemctl start clsync-guard; systemd-run -u writer sh -c 'while sleep 0.1; do date >>/srv/www/log; done'`)
	all.follow("docs/upgrading.md", "Upgrading")
	all[1].until("echo '" + all[0].must("systemctl stop writer; md5sum /srv/www/log") + "' | md5sum -c")
	for _, s := range all {
		s.must("systemctl is-enabled clsync\n" + runsNew("clsync"))
	}
	all[0].must(runsNew("clsync-guard"))
	all[1].must("! systemctl is-active clsync-guard")
	all.replicate()

	// Removed and installed again, it is the same node.
	all[1].must("apt remove -y clsync; ! pidof clsync")
	all[1].install(fromPackage, ".")
	all[1].reboot()
	all.replicate()
}

// runsNew is a script that fails unless a service runs the program that is installed.
func runsNew(unit string) string {
	return `[ "/proc/$(systemctl show -P MainPID ` + unit + `)/exe" -ef "$(command -v clsync)" ]`
}

// One server from the archive, the other by go install.
func unpackaged(t *testing.T, im image) {
	source, err := filepath.Abs("../..")
	must(t, err)
	env := strings.Split(host(t, "go env GOROOT GOFLAGS GOMODCACHE GOCACHE"), "\n")
	goRoot, flags, modules, cache := env[0], env[1], env[2], env[3]
	all := im.boot(t, 2, source+" mnt/source none bind,ro", goRoot+" mnt/go none bind,ro",
		modules+" root/go/pkg/mod none bind,ro", cache+" root/.cache/go-build none bind")
	// With other flags than ours, nothing in the cache would fit.
	all[1].must(fmt.Sprintf("ln -s /mnt/go/bin/go /usr/local/bin; go env -w GOPROXY=off GOFLAGS=%q", flags))
	install := func() {
		all[0].install("From the archive", ".")
		all[1].install("From the source", "/mnt/source")
	}
	install()
	all.follow("docs/two-servers.md", "Joining")
	all.replicate()
	install()
	for _, s := range all {
		s.must("systemctl try-restart clsync-guard clsync\n" + runsNew("clsync"))
		s.reboot()
	}
	all.replicate()
	all.follow("docs/install.md", "Removing the archive's files")
	all[0].must(`[ -z "$(find /usr/local -type f)$(pidof clsync)" ]; [ -s /srv/www/large ]`)
}

// Over Debian's 0.4.5: on one server its services are in use, on the other they are not.
func overClassic(t *testing.T, im image) {
	all := im.boot(t, 2)
	used, unused := all[0], all[1]
	for _, s := range all {
		s.must("apt install -y ./old/*.deb")
	}
	used.must(`mkdir -m 777 /srv/{from,init,block}
cat >>/etc/default/clsync <<'E'
CLSYNC_ENABLE=true
FROM=/srv/from
CLSYNC_ARGS="-M rsyncdirect --output=syslog -L /dev/shm/clsync -x 23 -u0 -g0 -w1 -t1 -W $FROM -S /usr/bin/rsync -D /srv/init"
E
printf '%s\n' '[block]' mode=rsyncdirect uid=0 gid=0 watch-dir=/srv/from destination-dir=/srv/block delay-sync=1 delay-collect=1 >/etc/clsync.conf
systemctl restart clsync
systemctl enable --now clsync@block`)
	mirrors := func(name string) {
		t.Helper()
		used.must("touch /srv/from/" + name)
		used.until("ls /srv/{init,block}/" + name)
	}
	mirrors("before")
	for _, s := range all {
		s.install(fromPackage, ".")
	}
	used.must(runsNew("clsync") + "\n" + runsNew("clsync@block"))
	mirrors("after")
	used.reboot()
	mirrors("rebooted")
	used.must("service clsync restart")
	mirrors("restarted")

	// A node beside it, as init advises.
	used.must(`clsync init --new-cluster --tree www=/srv/www | sed -n 's/^  [0-9]\. \([a-z]\)/\1/p' | sh -ex`)
	mirrors("beside")
	used.must("systemctl is-active clsync-classic; apt purge -y clsync; ls /etc/clsync.conf; ! pidof clsync")

	unused.must("! systemctl is-active clsync clsync-classic")
	unused.reboot()
	unused.must(`[ "$(systemctl is-active clsync) $(systemctl is-enabled clsync)" = "inactive disabled" ]`)
	unused.must("mkdir /srv/www; clsync init --new-cluster --tree www=/srv/www; systemctl enable --now clsync; clsync status")
}

// The mirrors of the manual; then a cluster takes over from one.
func migrating(t *testing.T, im image) {
	all := im.boot(t, 2)
	for _, s := range all {
		s.install(fromPackage, ".")
	}
	all.follow("docs/mirror.md", "On the command line", "As a service")
	all[0].must("mkdir /srv/www; cp -r /etc/apt /srv/www; cd /srv/www; touch -- --delete '$(false)' $'a\\nb' '*'; ln -s /etc/hosts link; rsync -a /srv/www server2:/srv")
	all.follow("docs/migrating.md", "Running both for a week")
	all.replicate()
}

// Without a jail rsync 3.2 is refused, but by the demo. An observer needs none.
func oldRsync(t *testing.T, im image) {
	all := im.boot(t, 2)
	for _, s := range all {
		s.install(fromPackage, ".")
	}
	all[0].expect(`cd /; runuser -u nobody -- clsync demo --seconds 1; ! ls -d /tmp/clsync-demo*`, "The three trees are identical", 0)
	all[0].must(`mkdir /srv/www; clsync init --new-cluster --tree www=/srv/www
sed -i '1i voters = ["server1", "server2"]' /etc/clsync/clsync.toml
sed 's/^jail = .*/jail = "off"/' /etc/clsync/clsync.toml >off.toml`)
	for _, verb := range []string{"check-config", "node"} {
		all[0].expect("! clsync "+verb+" -c off.toml", "is used only in a jail", 0)
	}
	all[0].must("systemctl start clsync")
	all[1].must("dpkg --purge rsync; ssh server1 clsync invite --observer | clsync init --from -; clsync check-config; systemctl start clsync")
	all[1].until("clsync status | grep 'Voters: 2 of 2 here.* is an observer'")

	host(t, `CGO_ENABLED=0 go test -c -o "$1/srv/rsync.test" ./transfer/rsync`, all[0].dir)
	all[0].must("TMPDIR=/srv /srv/rsync.test -test.run 'Link|Lanes'")
}
