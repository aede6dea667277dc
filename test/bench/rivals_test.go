package bench

import (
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

// startUnison polls, because Debian's package has no unison-fsmonitor.
func startUnison(r *rival) {
	x, y := r.trees()
	r.twoWay = true
	r.serve(x, y, "-batch", "-silent", "-times", "-owner", "-group", "-numericids", "-confirmbigdel=false", "-log=false", "-repeat", "1")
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
<folder id="t" path=%q fsWatcherEnabled="true" fsWatcherDelayS="1" rescanIntervalS="3600"><device id=%q/></folder>
<device id=%[2]q><address>tcp://127.0.0.1:%d</address></device><gui enabled="false"/>
<options><listenAddress>tcp://127.0.0.1:%d</listenAddress><globalAnnounceEnabled>false</globalAnnounceEnabled>
<localAnnounceEnabled>false</localAnnounceEnabled><relaysEnabled>false</relaysEnabled><natEnabled>false</natEnabled>
<urAccepted>-1</urAccepted><autoUpgradeIntervalH>0</autoUpgradeIntervalH><crashReportingEnabled>false</crashReportingEnabled>
<setLowPriority>false</setLowPriority><reconnectionIntervalS>5</reconnectionIntervalS></options></configuration>`

func startSyncthing(r *rival) {
	r.twoWay = true
	sides, ports := []string{"a", "b"}, freePorts(r.b, 2)
	var ids []string
	for _, side := range sides {
		home := "--home=" + filepath.Join(r.dir, side)
		must(r.b, run(r.command("generate", home, "--no-default-folder", "--skip-port-probing")))
		id, err := r.command("serve", home, "--device-id").Output()
		must(r.b, err)
		ids = append(ids, strings.TrimSpace(string(id)))
	}
	for i, side := range sides {
		r.write(side+"/config.xml", fmt.Sprintf(syncthingConfig, filepath.Join(r.dir, side, "tree"), ids[1-i], ports[1-i], ports[i]))
		r.serve("serve", "--home="+filepath.Join(r.dir, side), "--no-browser", "--no-restart", "--no-upgrade")
		r.rest()
	}
}
