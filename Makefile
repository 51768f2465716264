# nsqmesh: everything a developer does, in one place. `make` alone lists it.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

BIN      := bin/nsqmesh
PKG      := ./...
CORES     = $(shell getconf _NPROCESSORS_ONLN)
RACE_PKG := $(PKG)
COVER_PKG := ./node/...
# Modules of their own, whose dependencies are not those of nsqmesh.
MODULES  := internal/testing/browser internal/testing/peers internal/testing/conformance internal/testing/torture
FUZZTIME ?= 5s
MESH_HOLLOW ?= 36,100,300,1000
MESH_REAL ?= 36
MESH_WHOLE ?= 40
MESH_LARGE ?= 10,100
MESH_ROLLOUTS ?= 12
MESH_PART ?=
SEARCH ?= 5m
SEEDS ?= 1000
RUNS ?= 20
WORKLOADS ?= 5000
TESTS ?= .
BUSY ?= $(CORES)
SIMULATIONS := TestSimChaos|TestSimPartition|TestSimOneWayLoss|TestSimEveryChange|TestSimANodeThatIsCutOff

# The tests of a package may take this long. It is for machines that do much else: what hangs ends by itself within a minute.
PATIENCE := 40m

NODES ?= 3
SECONDS_OF_FAULTS ?= 60
SEED ?= 0
FAULTS ?= all
SETTING ?= default
OTHER ?=
MATRIX_SECONDS ?= 60

ROUNDS  ?= 5
SHAPES  ?=
TURN    ?= 0
SYSTEMS ?=
LEVELS  ?=
JOBS    ?=
HISTORY ?= 0
# A second binary of nsqmesh for make peers, such as bin/releases/nsqmesh.
RELEASE ?=

VERSION  ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
# For make dist and make platforms, such as linux/amd64; empty for all.
PLATFORMS ?=
IMAGE    ?= nsqmesh:dev
LDFLAGS  := -s -w -X github.com/nsqmesh/nsqmesh/cmd/internal/cli.version=$(VERSION)

# The linter is built from source, because it reads only code for a Go that is no newer than its own.
LINTER   ?= go run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0

# The program, its tests and the linter are all compiled alike, each package once for all of them. The race detector alone needs C.
export CGO_ENABLED := 0
# Debug information is left out, because linking drops it and it takes a fifth of the time to compile.
# Most of the time on a fresh clone goes to the compiler and the linker, which are faster if they collect less garbage.
ifeq ($(findstring -toolexec,$(GOFLAGS)),)
GOFLAGS += '-toolexec=env GOGC=800 GOMEMLIMIT=1GiB'
endif
export GOFLAGS := $(filter-out -trimpath -gcflags=all=-dwarf=false,$(GOFLAGS)) -trimpath -gcflags=all=-dwarf=false

# Each set of build tags costs another compilation of the program, so all test builds share this one.
TEST_TAGS := -tags=invariants,seeded

# Helm, Kubernetes, promtool, HAProxy and nginx, where .ci/needs installed them.
export PATH := $(CURDIR)/bin/tools/bin:$(PATH)

# The linter's cache holds absolute paths, and reports false findings if two checkouts share it.
export GOLANGCI_LINT_CACHE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/golangci-lint-checkouts$(CURDIR)

##@ Every day

.PHONY: run
run: build ## start one node on loopback and show how to see it work
	@deploy/run-one $(BIN)

.PHONY: cluster
cluster: build ## start three nodes on loopback; Ctrl-C stops them
	@deploy/run-cluster $(BIN)

.PHONY: build
build: ## build bin/nsqmesh
	go build -ldflags '$(LDFLAGS)' -o $(BIN) ./cmd/nsqmesh

# The linter does the vetting. Tests often wait, so more packages run at once than there are cores.
QUICK = -short -vet=off -p=$$(($(CORES) + 2))

# Three packages start whole nodes in most of their tests. make check runs each in one piece: see server, processes and sim-fixed.
# The other packages have their quick tests in make test, and the rest in make long.
QUICK_PKG = $$(go list -e -find ./... | grep -vE '/(cmd/server|testing/e2e|testing/sim)$$')

.PHONY: test
test: PKG = $(QUICK_PKG)
test: ## run the quick tests, and take three real nodes through a kill (some minutes); needs nothing but Go
	$(if $(filter command line,$(origin PKG)),,@.ci/clients quick)
	go test $(QUICK) -timeout $(PATIENCE) $(PKG)

# Packages that share memory between goroutines all the time. make check runs the race detector only on these, and the nightly
# workflow on all.
MESSAGING := ./httpapi/follow ./node/client/... ./node/internal/transfer ./node/journal ./node/nsqd ./node/queue ./node/internal/relay

# Two parts run at a time, because tests with real nodes often wait, and the longest begins first. A part that fails stops no other.
# The nightly workflow builds the other platforms, and runs the fuzzers on new inputs.
.PHONY: check
check: needs build ## run the linter and all tests that make test leaves out
	@$(MAKE) --no-print-directory --keep-going -j2 --output-sync sim-fixed lint processes controls long server upgrade clients browser race conformance \
		RACE_PKG='$(MESSAGING)'

.PHONY: fmt
fmt: ## format the code
	gofmt -w .

# A workspace lets one run cover all modules, so that the linter analyses their common dependencies once.
.PHONY: lint
lint: export GOWORK := $(CURDIR)/bin/lint.work
lint: ## format check, vet and linter with the import rules
	mkdir -p bin && rm -f "$$GOWORK" && go work init . $(MODULES)
	GOGC=400 GOMEMLIMIT=3GiB $(LINTER) run $(PKG) $(MODULES:%=./%/...)

# Inlining more than doubles the time to compile Redis's client, whose speed matters only to make peers.
lint long: GOFLAGS += '-gcflags=github.com/redis/go-redis/v9=-l -dwarf=false'

.PHONY: docs
docs: ## write the OpenAPI description, docs/reference and the chart's schema of policies from the code
	go test ./admin -run OpenAPI -update
	go test ./cmd/internal/metrics ./cmd/nsqmesh -run TestDocs -write

.PHONY: clean
clean: ## remove what was built
	rm -rf bin dist

.PHONY: help
help: ## list the targets
	@awk -F':.*## ' '/^##@ /{printf "%s%s\n", groups++ ? "\n" : "", substr($$0, 5)} /^[a-z-]+:.*## /{printf "  make %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Parts of make check

.PHONY: needs
needs: ## install what make check needs, or name it
	@.ci/needs

.PHONY: vet
vet: ## vet and format check
	@test -z "$$(gofmt -l .)" || { echo "not formatted:"; gofmt -l .; exit 1; }
	go vet $(PKG)
	for module in $(MODULES); do go vet -C $$module ./...; done

# One thread, because in Go 1.26 all timers of a synctest bubble share a context of the detector, which crashes if two fire at once.
# It finds races by the order of events, so it needs no second thread. The comparison with plain NSQ would take a minute.
.PHONY: race
race: ## run the quick tests of every package with the race detector, or those of RACE_PKG; needs a C compiler
	GORACE="suppressions='$(CURDIR)/.ci/race-suppressions'" CGO_ENABLED=1 go test -race -cpu=1 -short -skip=NoWorkloadIsWorseOff -timeout $(PATIENCE) $(RACE_PKG)

.PHONY: long
long: ## run the long tests of packages: simulations of meshes and raft groups, crashes, power cuts
	.ci/long-tests $(PATIENCE) $(QUICK_PKG)
	go test -C internal/testing/peers

.PHONY: server
server: ## run the tests of cmd/server, with whole nodes inside the test
	go test -timeout $(PATIENCE) ./cmd/server

.PHONY: processes
processes: ## run the tests with real nodes: faults, drills, stock clients, the commands of the docs
	go test -count=1 -timeout $(PATIENCE) ./internal/testing/e2e

.PHONY: browser
browser: ## test the admin pages in Chromium
	go test -C internal/testing/browser -count=1 -parallel=3 -timeout $(PATIENCE)

.PHONY: sim-fixed
sim-fixed: ## run the simulation's tests, scripts and stored plans, with invariants
	go test $(TEST_TAGS) -timeout $(PATIENCE) -skip TestSeededFaultsAreFound ./internal/testing/sim

.PHONY: controls
controls: ## check that the torture suite and the simulation find deliberate bugs
	go test -C internal/testing/torture -count=1 -parallel=5 -timeout $(PATIENCE)
	go test $(TEST_TAGS) -count=1 -timeout $(PATIENCE) -run TestSeededFaultsAreFound ./internal/testing/sim

.PHONY: clients
clients: build releases ## lint the packages for Python and Node.js, install them from their built files, and test them against real nodes
	.ci/clients lint
	.ci/clients test

.PHONY: releases
releases:
	.ci/build-releases bin/releases

.PHONY: upgrade
upgrade: build releases ## upgrade a mesh of the last release and roll it back, and run its commands against today's nodes; needs the git history
	go test -C internal/testing/torture -count=1 -parallel=5 -timeout $(PATIENCE) -run '^TestRelease' -releases=$(CURDIR)/bin/releases -current=$(CURDIR)/$(BIN)

.PHONY: conformance
conformance: build ## replay the transcripts of stock NSQ for the default, memory and replicas=3; FLAGS=-all for every case on replicas (internal/testing/conformance/README.md)
	cd internal/testing/conformance && go test . && go run . -bin=$(CURDIR)/$(BIN) $(FLAGS)

##@ Longer searches for faults

.PHONY: repeat
repeat: ## run the quick tests RUNS (20) times on a busy machine, to find those that fail by chance; takes PKG=./node/queue, TESTS=PATTERN and FLAGS
	.ci/repeat $(BUSY) $(QUICK) -count=$(RUNS) -timeout 5h -run '$(value TESTS)' $(FLAGS) $(PKG)

.PHONY: sim
sim: ## check whole nodes against the guarantees, on virtual time; takes SEARCH=5m, SEED and LIKE (docs/contributors/testing.md)
	go test $(TEST_TAGS) -count=1 -timeout 0 -v -run TestSearch ./internal/testing/sim -search=$(SEARCH) -seed=$(SEED) -like='$(LIKE)'

.PHONY: sim-replay
sim-replay: ## run the simulation's script in the file SCRIPT, RUNS (20) times because runs differ; FLAGS=-trace prints all that happens
	go test $(TEST_TAGS) -count=1 -timeout 0 -v -run TestScripts ./internal/testing/sim -args -scripts='$(abspath $(SCRIPT))' -runs=$(RUNS) $(FLAGS)

.PHONY: sim-sweeps
sim-sweeps: ## cut the power at every moment of a replicated move, handover and journal's end; make sim-fixed takes every third
	go test $(TEST_TAGS) -count=1 -timeout 100m -v -run 'ACrashAtEachWrite/(raise|replicas)' ./internal/testing/sim -runs=3

.PHONY: sim-errors
sim-errors: ## fail every file operation of a start, a drain, a raise and a backup; make sim-fixed takes a sample
	go test $(TEST_TAGS) -count=1 -timeout 100m -run AnErrorAtEachOperation ./internal/testing/sim -stride=1

.PHONY: sim-gossip
sim-gossip: ## simulate gossip on networks that break in SEEDS (1000) ways each (half an hour)
	go test -count=1 -timeout 8h -run '$(SIMULATIONS)' ./gossip -seeds $(SEEDS)

.PHONY: workloads
workloads: ## compare WORKLOADS (5000) drawn workloads with plain NSQ, on virtual time (three minutes)
	go test -count=1 -timeout 100m -v -run NoWorkloadIsWorseOff ./node/internal/relay -workloads=$(WORKLOADS)

.PHONY: torture
torture: build ## run a mesh under load while faults strike it, and check that nothing promised is lost (docs/contributors/testing.md)
	go build -C internal/testing/torture -o $(CURDIR)/bin/torture
	go build $(TEST_TAGS) -o bin/nsqmesh-seeded ./cmd/nsqmesh
	bin/torture -bin=$(BIN) -seeded=bin/nsqmesh-seeded -nodes=$(NODES) -seconds=$(SECONDS_OF_FAULTS) -seed=$(SEED) -faults=$(FAULTS) -setting=$(SETTING) -other=$(OTHER) $(FLAGS)

# These nodes have no build tags, because the locks of the invariants would order their goroutines and hide races. So they have no
# clock that can be set. The detector slows them down, hence the low rate.
.PHONY: torture-race
torture-race: ## make torture with nodes that have the race detector; needs a C compiler
	go build -C internal/testing/torture -o $(CURDIR)/bin/torture
	CGO_ENABLED=1 go build -race -o bin/nsqmesh-race ./cmd/nsqmesh
	bin/torture -bin=bin/nsqmesh-race -rate=300 -nodes=$(NODES) -seconds=$(SECONDS_OF_FAULTS) -seed=$(SEED) -faults=$(FAULTS) -setting=$(SETTING) $(FLAGS)

.PHONY: torture-long
torture-long: build ## run every setting with every fault, and add up all such runs (seven hours; MATRIX_SECONDS=60 for each)
	go build -C internal/testing/torture -o $(CURDIR)/bin/torture
	go build $(TEST_TAGS) -o bin/nsqmesh-seeded ./cmd/nsqmesh
	@internal/testing/torture/matrix $(MATRIX_SECONDS)

.PHONY: fuzz
fuzz: ## run every fuzzer for FUZZTIME (5s)
	@.ci/fuzz $(FUZZTIME)

.PHONY: drills
drills: ## test the chart and IMAGE with counted messages, on the cluster that CONTEXT names (five minutes; deploy/README.md)
	GOOS=linux go build -o bin/drills ./internal/testing/drills
	@IMAGE=$(IMAGE) internal/testing/drills/run

# A failed test only lowers the figures. The programs that tests start are not counted.
COVERING = -coverpkg=$(COVER_PKG) -timeout $(PATIENCE) -args -test.gocoverdir=$(CURDIR)/bin/cover

.PHONY: cover
cover: ## show in bin/cover.html which code of COVER_PKG (./node/...) the quick tests and the simulation reach
	rm -rf bin/cover && mkdir -p bin/cover
	-go test -short -vet=off $(PKG) $(COVERING)
	-go test $(TEST_TAGS) -skip TestSeededFaultsAreFound ./internal/testing/sim $(COVERING)
	go tool covdata textfmt -i=bin/cover -o=bin/cover.out
	go tool cover -html=bin/cover.out -o=bin/cover.html
	go tool covdata percent -i=bin/cover

.PHONY: govulncheck
govulncheck: ## look for known vulnerabilities in what the program calls
	go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 $(PKG)

##@ Measurements

.PHONY: peers
peers: build ## compare nsqmesh with nsqd, JetStream, Redis Streams, RabbitMQ, BullMQ and Celery in all workloads of docs/performance.md (an hour; LEVELS=default for its first table; or SHAPES=1kB,tls TURN=5s ROUNDS=1 SYSTEMS=redis LEVELS=fsync)
	internal/testing/peers/install bin/peers
	PATH="$(CURDIR)/bin:$(CURDIR)/bin/peers/bin:$$PATH" peers -rounds=$(ROUNDS) -systems='$(SYSTEMS)' -levels=$(LEVELS) -jobs='$(JOBS)' -history=$(HISTORY) \
		-release='$(RELEASE)' -shapes='$(SHAPES)' -turn=$(TURN) -compare=bin/peers/last.json

.PHONY: bench
bench: ## run the Go benchmarks beside the code
	go test -run '^$$' -bench . -benchmem $(PKG)

.PHONY: bench-guard
bench-guard: ## fail if a node needs too much CPU per message, beside a bare broker, too many fsyncs or allocations, or is slow with many, ordered or idle topics or many policies (minutes)
	go test -count=1 -run 'Alloc' ./node/... ./cmd/internal/bench
	go test -count=1 -timeout $(PATIENCE) -run '^Test(Cost|Counts|ManyTopics|OrderedTopics|IdleTopics|Apply)Guard$$' -v ./internal/testing/e2e -guard

.PHONY: bench-mesh
bench-mesh: ## measure how fast changes, deaths and partitions are known, and what a large mesh costs (docs/limits.md has the arguments)
	go test -count=1 -run '^TestMeshFigures$$/$(MESH_PART)' -v -timeout 4h ./internal/testing/e2e -mesh-figures \
		-mesh-hollow=$(MESH_HOLLOW) -mesh-real=$(MESH_REAL) -mesh-whole=$(MESH_WHOLE) -mesh-large=$(MESH_LARGE) -mesh-rollouts=$(MESH_ROLLOUTS)

.PHONY: limits
limits: build ## measure what a node takes at its limits, and see it refuse more (half an hour; needs curl and jq, and root for a cgroup)
	@internal/testing/limits $(BIN)
	go test -count=1 -v -timeout 2h ./internal/testing/e2e -run TestMemoryFigures -memory-figures=256

.PHONY: bounds scheduled
bounds: ## show the memory for keys and waiting messages, within their limits and at ten times those (three minutes, 1 GB of disk); FLAGS=-ids=N for ids
bounds: MEASURE := -bounds=10
scheduled: ## reschedule and cancel jobs among a thousand and among a million, with three replicas (a minute)
scheduled: MEASURE := -scheduled=1000000
bounds scheduled: build
	go build -C internal/testing/peers -o $(CURDIR)/bin/peers/bin/ .
	PATH="$(CURDIR)/bin:$(CURDIR)/bin/peers/bin:$$PATH" peers $(MEASURE) $(FLAGS)

##@ Releases

# Nobody runs these programs, so the compiler need not optimize them. make build covers this machine's platform.
.PHONY: platforms
platforms: ## compile and link the program for the other platforms of a release
	for platform in $(or $(PLATFORMS),$$(grep -vx "$$(go env GOOS)/$$(go env GOARCH)" deploy/platforms)); do \
		echo $$platform; \
		GOOS=$${platform%/*} GOARCH=$${platform#*/} go build -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o /dev/null ./cmd/nsqmesh; \
	done

.PHONY: dist
dist: ## build all files of a release into an empty dist/: binaries, Debian packages, chart, clients, checksums (needs helm, npm and Python)
	rm -rf dist
	@deploy/release $(VERSION) $(PLATFORMS)
	@deploy/package $(VERSION) $(patsubst linux/%,%,$(filter linux/%,$(PLATFORMS)))
	@deploy/chart $(VERSION)
	@deploy/clients $(VERSION)
	cd dist && sha256sum -- *.tar.gz *.cdx.json *.deb *.tgz *.whl >SHA256SUMS

.PHONY: release
release: ## build dist/: binaries for linux, darwin and windows, checksums, bills of materials
	@deploy/release $(VERSION)

.PHONY: deb
deb: ## build Debian packages into dist/ for amd64 and arm64
	@deploy/package $(VERSION)

.PHONY: image
image: ## build the container image with docker, named IMAGE (nsqmesh:dev)
	docker build -f deploy/Dockerfile --build-arg VERSION=$(VERSION) -t $(IMAGE) .

.PHONY: screenshots
screenshots: ## take the pictures of the admin pages in docs/screenshots (five minutes; wants Chromium)
	go test -C internal/testing/browser -count=1 -run '^TestScreenshots$$' -v -timeout 30m -screenshots=$(CURDIR)/docs/screenshots
