# make demo    a cluster of three nodes on this machine, to look at
# make test    the linters and everything that is tested
#
# Both install what they need (Debian, Ubuntu). The others: build, package, build-all, unit, simulation, sim, fuzz, e2e,
# crash, crash-all, lint, vuln, bench, install-deps, clean.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := build

BIN := bin
# cgo is for the race detector of tests only. Programs with it would rest for a second as they end.
RACE := $(if $(shell command -v gcc),-race,)
WITH_RACE := CGO_ENABLED=$(if $(RACE),1,0)
export GORACE := atexit_sleep_ms=0
# All steps compile alike, so that they share Go's cache. Each other way compiles the standard library again. Only the step vet runs vet.
export CGO_ENABLED := 0
# Nothing here is for a debugger. Packages are compiled side by side, so threads within one only cost time.
GCFLAGS := -dwarf=false -c=1
export GOFLAGS := $(GOFLAGS) -trimpath -vet=off '-gcflags=all=$(GCFLAGS)'
# What has no goroutine has no race: without the detector it is tested faster.
CORES := ./node/replica ./node/lease
PURE := ./signature/index ./transfer/message ./cmd/clsync/classic/getopt ./node/classic/keyfile \
	./node/classic/rsyncargs ./node/classic/sent ./node/config ./node/unit ./node/verdict ./packaging ./signature/rules \
	./cmd/clsync/classic ./examples ./node/keep ./signature ./signature/blocks ./signature/wire \
	./test/bench ./test/fixture ./test/load ./test/rig ./test/soak
# These begin first, or one of them would run alone at the end.
SLOW := ./transfer/disk ./transfer/rsync ./transfer/session
OTHERS := $(SLOW) $$(go list ./... | grep -v -e /test/e2e -e /test/cluster -e /test/classic -e /test/crash -e /test/lxc -e /test/install -e /test/sim $(patsubst .%,-e %$$,$(CORES) $(PURE)))
E2E := ./test/e2e ./test/cluster
# There is memory enough for a collection every now and then: histories play twice as fast.
build build-all typecheck vet staticcheck unit-cores unit-others simulation sim fuzz installed caches: export GOGC := 1000

.PHONY: build
build:
	go build -ldflags '-s -w' -o $(BIN)/clsync ./cmd/clsync

# The other systems on which the classic mode runs. Without optimization they compile in half the time.
SYSTEMS := freebsd darwin
.PHONY: build-all typecheck
build-all: build
	for os in $(SYSTEMS); do GOOS=$$os go build '-gcflags=all=$(GCFLAGS) -N -l' -o /dev/null ./cmd/clsync; done

typecheck:
	go -C tools/lint build -o ../../$(BIN)/typecheck ./typecheck
	$(BIN)/typecheck ./cmd/clsync $(SYSTEMS)

.PHONY: package
package:
	tools/package/build

.PHONY: install-deps
install-deps:
	tools/install-deps test

.PHONY: demo
demo:
	tools/install-deps demo
	$(MAKE) --no-print-directory build
	exec $(BIN)/clsync demo --seconds $(or $(DEMO_SECONDS),0)

# The daemon tests wait half of their time, so they come first. What only computes gets the processor then, and reports at the end.
# The last four steps also wait much, so two of them run at a time.
.PHONY: test
test:
	$(MAKE) --no-print-directory --jobs=2 install-deps build
	step='$(MAKE) --no-print-directory'; failed=0; \
	nice -n 19 $$step caches >$(BIN)/caches.log 2>&1 & filling=$$!; \
	nice -n 19 $$step vet staticcheck typecheck unit-cores simulation >$(BIN)/computed.log 2>&1 & computing=$$!; \
	$$step e2e || failed=$$?; \
	wait $$filling || { failed=$$?; cat $(BIN)/caches.log; }; \
	((failed)) || { $$step unit-others fuzz && $$step --jobs=2 --output-sync installed crash lxc classic; } || failed=$$?; \
	wait $$computing || failed=$$?; cat $(BIN)/computed.log; exit $$failed

# Compiles and fetches what the later steps of test need. Without its subtests, TestInstalled only makes their image.
# That comes first, since the daemon tests are compiling the libraries for the race detector then.
.PHONY: caches
caches:
	go test -count=1 -timeout 30m -run 'TestInstalled/^$$' ./test/install
	$(WITH_RACE) go list $(RACE) -export -test $(OTHERS) >/dev/null

# These tags only add files, so one run sees all code.
TAGS := soak,rigged
.PHONY: lint vet staticcheck
lint: vet staticcheck build-all

vet:
	@out=$$(gofmt -l $$(git ls-files '*.go')); if [ -n "$$out" ]; then echo "gofmt would change:"; echo "$$out"; exit 1; fi
	go vet -tags $(TAGS) ./...
	go -C tools/lint vet ./...

# "go tool" ignores the compiler's flags in GOFLAGS, and so would compile the standard library again.
staticcheck:
	go -C tools/lint build -o ../../$(BIN)/staticcheck honnef.co/go/tools/cmd/staticcheck
	$(BIN)/staticcheck -tags $(TAGS) ./...
	cd tools/lint && ../../$(BIN)/staticcheck ./...

# Known holes in Go and the modules, as far as the program calls them. The list comes through the
# module proxy. It changes without any commit, so this is no part of test. TOOLCHAIN is as for package.
.PHONY: vuln
vuln:
	db=$$(cd / && go mod download -json golang.org/x/vulndb@latest | sed -n 's/.*"Dir": "\(.*\)".*/\1/p'); \
	toolchain=$${TOOLCHAIN:-go$$(go list -m -f '{{.Version}}' go@latest)}; \
	GOTOOLCHAIN=$$toolchain go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -db "file://$$db/data/osv" ./cmd/clsync

# The packages by themselves.
.PHONY: unit unit-cores unit-others
unit: unit-cores unit-others

unit-cores:
	go test -timeout 40m $(CORES)

# Many of these wait, so four run at a time even on two cores.
unit-others:
	go test -p 4 -timeout 15m $(PURE)
	$(WITH_RACE) go test -p 4 $(RACE) -timeout 15m $(OTHERS)

# Histories of a cluster that is made up, on all cores: the fixed ones and some that
# nobody has seen; for longer, make sim SEEDS=n. One that fails is named with the
# command that plays it again; how many there were is printed. There is one goroutine per
# history: no race to be found.
.PHONY: simulation
simulation:
	go test -v -timeout 40m -skip TestMutations ./test/sim

# Each rule is taken out in turn, and must break something.
# Then the first SEEDS histories of each kind, which are the same for everybody; FROM=0 draws fresh ones.
HISTORIES = -sim.seeds=$(or $(SEEDS),100000) -sim.from=$(or $(FROM),1) -sim.all -sim.for=24h
.PHONY: sim
sim:
	go test -timeout 40m -run TestMutations ./test/sim
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES)
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.faults=all
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.units
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.leases
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.beside
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.units -sim.neighbour
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.leases -sim.neighbour
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.leases -sim.full
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.faults=all -sim.renames
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.faults=all -sim.shuffles
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.faults=all -sim.outruns
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.faults=all -sim.backup
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.faults=all -sim.rot
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.units -sim.rot
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.faults=all -sim.eio
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.leases -sim.eio
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.units -sim.backup
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.faults=all -sim.patterns
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.units -sim.patterns
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.leases -sim.patterns
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.faults=all -sim.folders
	go test -v -timeout 0 -run 'TestSimMore$$' ./test/sim $(HISTORIES) -sim.faults=all -sim.files
	go test -v -timeout 0 -run TestSmall ./test/sim -sim.changes=3

# Every decoder and matcher, with new inputs beside the kept ones.
.PHONY: fuzz
fuzz:
	tools/fuzz

# Real daemons in namespaces. They are built by the tests, so results are never cached.
.PHONY: e2e
e2e:
	go test -count=1 -parallel $(or $(E2E_PARALLEL),6) -timeout 40m $(E2E)

# The same with the race detector in every daemon but those under attack; some have it
# in any case.
.PHONY: race
race:
	tools/install-deps test
	CLSYNC_TEST_RACE=1 CLSYNC_TEST_REQUIRE=1 go test -count=1 -parallel 4 -timeout 60m ./test/e2e

# The classic program as its users call it; then beside the C program, where Debian's
# package clsync is installed. That comparison is printed and decides nothing.
.PHONY: classic
classic:
	go test -count=1 -parallel 12 -timeout 5m -skip TestBeside ./test/classic
	go test -count=1 -parallel 8 -timeout 2m -v -run TestBeside ./test/classic | sed '/^ *\(===\|---\)/d'

# Daemons that die at every point of their work, and file systems that lose what was
# not synced. crash-all takes an hour and goes through every point in every way.
.PHONY: crash crash-all
crash:
	go test -count=1 -parallel $(or $(E2E_PARALLEL),4) -timeout 15m ./test/crash

crash-all:
	CLSYNC_CRASH_LONG=1 go test -count=1 -v -parallel $(or $(E2E_PARALLEL),4) -timeout 120m ./test/crash

# Real daemons for a long time, under everything that may happen to them; then the two
# regression scenarios again and again, and PostgreSQL in a container whose server dies.
# CLSYNC_TEST_INLINE sets inline_max, so that rsync carries small files too.
# SOAK is how long, SOAK_RUNS how often, SOAK_FLAGS
# as in: -soak.seed=N -soak.monitor=fsnotify -soak.subvolume
.PHONY: soak
soak:
	tools/install-deps soak
	CLSYNC_TEST_REQUIRE=1 CLSYNC_TEST_INLINE=1KiB go test -count=1 -tags soak -v -run TestSoak -timeout 4h ./test/soak -args -soak.time=$(or $(SOAK),10m) $(SOAK_FLAGS)
	go test -count=1 -timeout 4h -run 'TestInterleavings/(ext4|btrfs)/1' ./transfer/disk -disk.all
	CLSYNC_TEST_REQUIRE=1 go test -count=$(or $(SOAK_RUNS),20) -parallel 4 -timeout 4h -run 'TestAppendedLines|TestLinesByOpenDescriptor' ./test/e2e
	CLSYNC_TEST_REQUIRE=1 CLSYNC_SOAK=1 go test -count=$(or $(SOAK_RUNS),20) -timeout 4h -run TestIndexIsDamaged ./test/e2e
	CLSYNC_TEST_REQUIRE=1 CLSYNC_SOAK=1 go test -count=1 -timeout 4h -run TestThreeWriters ./test/e2e
	CLSYNC_TEST_REQUIRE=1 CLSYNC_SOAK=1 CLSYNC_TEST_INLINE=0 go test -count=1 -parallel 4 -timeout 4h ./test/e2e
	CLSYNC_TEST_REQUIRE=1 CLSYNC_SOAK=1 go test -count=1 -parallel 8 -timeout 4h -run 'TestRandom.*_I9' ./test/e2e -operator.steps 2
	CLSYNC_TEST_REQUIRE=1 CLSYNC_SOAK=1 go test -count=1 -parallel 4 -timeout 4h -run TestRandomChanges ./test/classic
	CLSYNC_TEST_REQUIRE=1 CLSYNC_SOAK=1 go test -count=1 -timeout 4h ./test/lxc
	CLSYNC_TEST_REQUIRE=1 go test -count=1 -tags soak -v -run TestPostgres -timeout 4h ./test/lxc

# Real containers, handed over.
.PHONY: lxc
lxc:
	go test -count=1 -parallel $(or $(E2E_PARALLEL),4) -timeout 10m ./test/lxc

# The packages and the manual's commands, on clean Debian systems with systemd.
.PHONY: installed
installed:
	go test -count=1 -parallel 8 -timeout 15m ./test/install

.PHONY: bench
bench:
	tools/install-deps bench
	go test -p 1 -run '^$$' -bench . -benchtime 1x -timeout 2h ./test/bench ./test/lxc

.PHONY: clean
clean:
	rm -rf $(BIN) dist
