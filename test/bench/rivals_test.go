package bench

import (
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// rivalPrefix begins the name of a benchmark that measures another project's program.
const rivalPrefix = "rival="

func isRival(b *testing.B) bool { return strings.Contains(b.Name(), rivalPrefix) }

// giveUp ends a benchmark whose work does not get done. A rival's cells then stay empty.
func giveUp(b *testing.B, format string, args ...any) {
	b.Helper()
	if isRival(b) {
		fmt.Printf(b.Name()+": "+format+"\n", args...)
		b.SkipNow()
	}
	b.Fatalf(format, args...)
}

// rivals returns the other programs that are installed, each with its shortest delay.
func rivals(b *testing.B) (all []contender) {
	for _, r := range []struct {
		name, program string
		start         func(*rival)
	}{{"unison", "unison", startUnison}, {"lsyncd", "lsyncd", startLsyncd}, {"csync2", "csync2", startCsync2},
		{"syncthing", "syncthing", startSyncthing}, {old, oldProgram(b), startOld}} {
		if path, err := exec.LookPath(r.program); err == nil {
			all = append(all, contender{rivalPrefix + r.name, func(b *testing.B, on string) pair {
				p := &rival{layout: newLayout(b, on), b: b, kind: r.name, program: path, wire: newWire(b)}
				b.Cleanup(p.wire.close)
				r.start(p)
				p.awaitStart()
				return p
			}})
		}
	}
	return all
}

// A rival is a pair that another program keeps equal. Its processes end with the benchmark.
type rival struct {
	layout
	b             *testing.B
	kind, program string
	wire          *wire
	twoWay        bool
}

func (r *rival) name() string          { return r.kind }
func (r *rival) exact() bool           { return false }
func (r *rival) rest()                 { time.Sleep(time.Second) } // not all can be asked whether they are done
func (r *rival) close()                {}
func (r *rival) carryBack(string) bool { return r.twoWay }

func (r *rival) command(args ...string) *exec.Cmd {
	cmd := exec.Command(r.program, args...)
	cmd.Env = append(os.Environ(), "HOME="+r.dir, "CSYNC2_SYSTEM_DIR="+r.dir)
	return cmd
}

func (r *rival) serve(args ...string) {
	cmd := r.command(args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(r.b, r.wire.do(cmd.Start))
	r.b.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // it may have ended
		_ = cmd.Wait()                                      // it was killed
	})
}

func (r *rival) write(name, text string) string {
	path := filepath.Join(r.dir, name)
	must(r.b, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (r *rival) awaitStart() {
	x, y := r.trees()
	r.rest()
	must(r.b, os.WriteFile(x+"/started", []byte("x"), 0o644))
	until(r.b, time.Now(), "start", func() bool { return !gone(y + "/started") })
	r.rest()
}

// startUnison polls if unison-fsmonitor is missing, as it is from Debian 12's package.
func startUnison(r *rival) {
	x, y := r.trees()
	r.twoWay = true
	repeat := "watch"
	if _, err := exec.LookPath("unison-fsmonitor"); err != nil {
		repeat = "1"
	}
	r.serve(x, y, "-batch", "-silent", "-times", "-owner", "-group", "-numericids", "-confirmbigdel=false", "-log=false", "-repeat", repeat)
}

func startLsyncd(r *rival) {
	x, y := r.trees()
	r.serve("-nodaemon", r.write("lsyncd.conf", fmt.Sprintf("sync{default.rsync, source=%q, target=%q, delay=0, rsync={archive=true}}\n", x, y)))
}

func startOld(r *rival) { r.serve(classicArgs(r.trees())...) }

// startCsync2 has inotify call it, since it watches nothing itself.
func startCsync2(r *rival) {
	x, y := r.trees()
	key := r.write("key", strings.Repeat("k", 64)+"\n")
	r.write("csync2.cfg", fmt.Sprintf("nossl * *;\ngroup g { host 127.0.0.1 127.0.0.2; key %s; include %%t%%; auto first; }\nprefix t { on 127.0.0.1: %s; on 127.0.0.2: %s; }\n", key, x, y))
	port := fmt.Sprint(freePorts(r.b, 1)[0])
	r.serve("-ii", "-D", r.dir, "-p", port, "-N", "127.0.0.2")
	newMirror(r.b, r.layout, r.kind, func(from, _ string, paths []string) error {
		call := func(args ...string) error {
			return run(r.command(append([]string{"-D", r.dir, "-p", port, "-N", "127.0.0.1"}, args...)...), 1)
		}
		if len(paths) == 1 {
			from = filepath.Join(from, paths[0])
		}
		return r.wire.do(func() error { return errors.Join(call("-cr", from), call("-u")) })
	})
}

// syncthingConfig talks to nobody but the other side.
const syncthingConfig = `<configuration version="36">
<folder id="t" path=%q fsWatcherEnabled="true" fsWatcherDelayS=%q rescanIntervalS="3600"><pullerDelayS>0</pullerDelayS><device id=%q/></folder>
<device id=%[3]q><address>tcp://127.0.0.1:%d</address></device><gui enabled="false"/>
<options><listenAddress>tcp://127.0.0.1:%d</listenAddress><globalAnnounceEnabled>false</globalAnnounceEnabled>
<localAnnounceEnabled>false</localAnnounceEnabled><relaysEnabled>false</relaysEnabled><natEnabled>false</natEnabled>
<urAccepted>-1</urAccepted><autoUpgradeIntervalH>0</autoUpgradeIntervalH><crashReportingEnabled>false</crashReportingEnabled>
<setLowPriority>false</setLowPriority><reconnectionIntervalS>5</reconnectionIntervalS></options></configuration>`

// syncthingIdentity makes a side's key and returns its device ID. It reads that from the generated
// configuration, because the commands that print it differ between releases.
func syncthingIdentity(r *rival, side string) string {
	home := filepath.Join(r.dir, side)
	must(r.b, r.wire.do(func() error { return run(r.command("generate", "--home="+home)) }))
	text, err := os.ReadFile(filepath.Join(home, "config.xml"))
	must(r.b, err)
	var config struct {
		Device struct {
			ID string `xml:"id,attr"`
		} `xml:"device"`
	}
	must(r.b, xml.Unmarshal(text, &config))
	return config.Device.ID
}

func startSyncthing(r *rival) {
	r.twoWay = true
	sides, ports := []string{"a", "b"}, freePorts(r.b, 2)
	ids := []string{syncthingIdentity(r, sides[0]), syncthingIdentity(r, sides[1])}
	version, err := r.command("--version").Output()
	must(r.b, err)
	delay := "0.01"
	if strings.HasPrefix(string(version), "syncthing v1.") { // most of those take whole seconds only
		delay = "1"
	}
	for i, side := range sides {
		r.write(side+"/config.xml", fmt.Sprintf(syncthingConfig, filepath.Join(r.dir, side, "tree"), delay, ids[1-i], ports[1-i], ports[i]))
		r.serve("serve", "--home="+filepath.Join(r.dir, side), "--no-browser", "--no-restart", "--no-upgrade")
		r.rest()
	}
}
