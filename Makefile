# Everything that is done to this repository often. `make` lists it.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

VERSION := $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
# The version is passed on and VCS stamping is off: git refuses to answer in a
# checkout that belongs to another user, and the build would fail with it.
BUILD := CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags '-s -w -X main.version=$(VERSION)'
STATICCHECK := go tool -modfile=e2e/tools/go.mod staticcheck
REPORT := build/report

# The HashiCorp Vault that tests ask, where the machine has none of its own.
VAULT := 1.21.4

# Packages whose tests run under the race detector, because goroutines meet in
# them. Once is enough: without it they would prove nothing more, but for those of
# PLAIN, which leave out there what starts many processes or a machine of its own.
# ./ha/... is left out: under the detector it was not done after eight minutes on two
# busy processors.
RACE := ./fsm ./cluster/... ./agent/... ./api/... ./plugins/...
PLAIN := ./plugins/bridge ./plugins/lvm ./plugins/rbd ./plugins/scsi

# Whole nodes in virtual time, in a build that bugs can be planted in. The race detector
# would make a minute of them last for minutes. Nodes that get other addresses come along:
# Raft does then what the race detector does not like.
VIRTUAL := -tags planted -timeout 20m -run ^Test(Virtual|PlantedBugs|PowerLoss|AllVotersMayMove|AMachineJoinsWhereANodeWas) ./cluster

# How long each fuzz target runs, and each of the three parts of the soak that have real processes, as
# Go writes durations; how many hours the simulation of failover lasts; how many seeds run in virtual time.
FUZZTIME ?= 1m
SOAKTIME ?= 1h
SOAKHOURS ?= 1000
SOAKSEEDS ?= 200

# Failed tests are asked again, alone, before they fail the run; `make test AGAIN=`
# does without (docs/adr/0014-failed-tests-are-asked-again.md).
AGAIN ?= -again

# As root on Linux the tests that boot real guests can run, so skipping them
# is a failure there.
ifeq ($(shell uname -s)-$(shell id -u),Linux-0)
export DEBVISOR_REQUIRE_LIBVIRT ?= 1
endif

.PHONY: help panel build build-clients demo test race lint gosec holes fmt bench fuzz soak prove e2e generate guest setup setup-race setup-shell setup-browser setup-vault setup-bench check-go clean $(REPORT)

help: ## list the targets
	@grep -E '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z0-9-]+):.*## (.*)/  make \1\t\2/' | expand -t 24

build: check-go panel ## build bin/debvisor with the panel in it, static and stripped
	$(BUILD) -o build/supervisor ./cmd/supervisor
	gzip -9nc build/supervisor >cmd/debvisor/embedded/supervisor.gz
	$(BUILD) -o bin/debvisor ./cmd/debvisor

# The panel is built where its sources are newer than what the binary would take in.
WEB := api/panel/web
panel: ## build the web panel, which bin/debvisor holds
	@if e2e/setup/node.sh true; then $(MAKE) api/panel/dist/index.html.gz; \
	  else echo "make: the panel is left out: it needs Node 20.19 or newer, with npm"; fi

api/panel/dist/index.html.gz: $(WEB)/node_modules/.package-lock.json $(shell find $(WEB) -path $(WEB)/node_modules -prune -o -type f -print)
	cd $(WEB) && $(CURDIR)/e2e/setup/node.sh npm run --silent build -- --logLevel warn

$(WEB)/node_modules/.package-lock.json: $(WEB)/package.json $(WEB)/package-lock.json
	cd $(WEB) && $(CURDIR)/e2e/setup/node.sh npm ci --loglevel=error
	touch $@

build-clients: check-go ## check that the client commands build for macOS and Windows
	GOOS=darwin GOARCH=arm64 $(BUILD) -o build/darwin/debvisor ./cmd/debvisor
	GOOS=windows GOARCH=amd64 $(BUILD) -o build/windows/debvisor.exe ./cmd/debvisor

demo: setup build guest ## start three nodes here and boot a real guest from an HCL file
	go build -o build/demo ./e2e/demo
	build/demo

# "go vet" is a check of its own, so no test repeats it. Tests of whole clusters wait most of
# the time: three at a time leave two processors room.
test: setup setup-race setup-shell setup-browser setup-vault build guest $(REPORT) ## install what the tests need, then run all of them
	$(REPORT) $(AGAIN) \
	  -check 'make build-clients' \
	  -check 'go vet ./...' \
	  -check '$(STATICCHECK) ./...' \
	  -check 'make scripts' \
	  -check 'make check-panel' \
	  -test 'unit: -vet=off -timeout 30m ./... !./e2e/... $(addprefix !,$(RACE))' \
	  -test 'plain: -vet=off -timeout 30m $(PLAIN)' \
	  -test 'virtual: $(VIRTUAL)' \
	  -test 'race: -vet=off -race -timeout 40m $(RACE)' \
	  -test 'e2e: -vet=off -count=1 -p 1 -parallel 3 -timeout 40m ./e2e/...'

race: setup-race $(REPORT) ## run the tests of the packages that share memory under the race detector
	$(REPORT) -test 'race: -race -timeout 40m $(RACE)'

lint: check-go ## check house rules, layers, gofmt, vet, staticcheck and the scripts
	go test -count=1 ./e2e/lint
	go vet ./...
	$(STATICCHECK) ./...
	@$(MAKE) scripts

.PHONY: check-panel
check-panel: $(WEB)/node_modules/.package-lock.json # types, and the tests of what needs no browser
	cd $(WEB) && $(CURDIR)/e2e/setup/node.sh npm run --silent check
	cd $(WEB) && $(CURDIR)/e2e/setup/node.sh npm run --silent test

.PHONY: scripts
scripts: # bash reads every script; shellcheck too, where it is installed
	for script in .ci/run e2e/setup/*.sh; do bash -n "$$script"; done
	if command -v shellcheck >/dev/null; then shellcheck .ci/run e2e/setup/*.sh; fi

# Left out, since each names dozens of places that are right, see docs/security/scanners.md:
# G115, whole numbers that may not fit: they are bounded before.
# G304, files that are named by variables: by users of the command line, or below the node's own folders.
gosec: check-go ## look for holes in the code itself; docs/security/scanners.md says what is left out and why
	go run github.com/securego/gosec/v2/cmd/gosec@v2.30.0 -quiet -exclude-generated -exclude=G115,G304 \
	  -exclude-dir=e2e -exclude-dir=ha/hatest -exclude-dir=fsm/fsmtest -exclude-dir=plugins/plugintest ./...

holes: check-go $(WEB)/node_modules/.package-lock.json ## compare modules and the Go release with the newest lists of known holes; before a release
	@cd $(WEB) && if said=$$($(CURDIR)/e2e/setup/node.sh npm audit 2>&1); then echo "$$said"; \
	  elif grep -q 'audit endpoint returned an error' <<<"$$said"; then echo "make: npm's list of holes cannot be reached from here: the modules of the panel were not compared"; \
	  else echo "$$said"; exit 1; fi
	DEBVISOR_HOLES=latest go test -count=1 -v -run TestNoModuleHasAHoleThatIsMended ./e2e/lint

fmt: ## format the Go files
	gofmt -w $$(git ls-files --cached --others --exclude-standard '*.go')

bench: setup setup-bench setup-browser build guest ## measure, side by side with bare Raft and with etcd; BENCH takes flags
	go build -o build/bench ./e2e/bench
	build/bench $(BENCH)

fuzz: check-go ## run every fuzz target for FUZZTIME (1m)
	e2e/setup/fuzz.sh $(FUZZTIME)

# What a proof is of: the commit, and whether anything but the proofs themselves was changed since.
soak prove: export DEBVISOR_COMMIT = $(shell git describe --tags --always 2>/dev/null || echo unknown)$(shell git diff --quiet HEAD -- . ':!docs/proof' 2>/dev/null || echo -dirty)

soak: setup build guest $(REPORT) ## run the long tests, SOAKTIME (1h) for each part; what was counted adds up over runs, in docs/proof
	DEBVISOR_SOAK=$(SOAKTIME) DEBVISOR_SOAK_HOURS=$(SOAKHOURS) DEBVISOR_SOAK_TALLY=$(CURDIR)/docs/proof/simulated.json \
	DEBVISOR_BOUNDARIES=all DEBVISOR_VIRTUAL_SEEDS=$(SOAKSEEDS) DEBVISOR_VIRTUAL_TALLY=$(CURDIR)/docs/proof/virtual.json \
	DEBVISOR_PLUGS=200 DEBVISOR_REAL_PLUGS=200 DEBVISOR_REAL_OTHERS=200 DEBVISOR_REAL_LEADERS=1000 DEBVISOR_OFFS=100 DEBVISOR_KILLS=1000 DEBVISOR_PAUSES=1000 DEBVISOR_TALLY=$(CURDIR)/docs/proof/soak.json $(REPORT) -page docs/proof/soak.md \
	  -test 'simulation: -count=1 -timeout 0 -run NoVMRunsTwice ./ha/hatest' \
	  -test 'virtual: -count=1 -timeout 0 -run ^TestVirtualNodes ./cluster' \
	  -test 'power: -count=1 -timeout 0 -run ^TestPowerLossAtAnyWrite ./cluster' \
	  -test 'disks: -count=1 -timeout 20m -run ^TestBadDisksLoseNothing$$ ./e2e/cluster' \
	  -test 'history: -tags soak -count=1 -p 1 -timeout 0 -run ^TestSoak ./e2e/cluster' \
	  -test 'figures: -count=1 -timeout 0 -run ^TestFailoverInFigures$$ ./e2e/cluster' \
	  -test 'hosts: -count=1 -timeout 0 -run ^TestRealGuestsFailOver$$ ./e2e/cluster'

prove: setup build guest $(REPORT) ## prove the promise of failover, and write docs/proof/failover.md
	DEBVISOR_SOAK_HOURS=400 DEBVISOR_PLUGS=10 DEBVISOR_REAL_PLUGS=10 DEBVISOR_REAL_OTHERS=10 DEBVISOR_REAL_LEADERS=30 DEBVISOR_OFFS=5 DEBVISOR_KILLS=30 DEBVISOR_PAUSES=30 $(REPORT) -page docs/proof/failover.md \
	  -test 'simulation: -count=1 -timeout 30m -run ^TestNoVMRunsTwice$$ ./ha/hatest' \
	  -test 'scenarios: -count=1 -timeout 30m -skip ^TestNoVMRunsTwice$$ ./ha/hatest' \
	  -test 'virtual: -count=1 $(VIRTUAL)' \
	  -test 'disks: -count=1 -timeout 20m -run ^TestBadDisksLoseNothing$$ ./e2e/cluster' \
	  -test 'figures: -count=1 -timeout 60m -run ^TestFailoverInFigures$$ ./e2e/cluster' \
	  -test 'history: -count=1 -timeout 20m -run ^(TestHTTPIsLinearizable|TestWallClocksThatJump) ./e2e/cluster' \
	  -test 'majority: -count=1 -timeout 20m -run ^(TestVMsAreManagedWithoutAMajority|TestAClusterThatLostItsMajorityIsRecovered)$$ ./e2e/cluster' \
	  -test 'rules: -count=1 -timeout 10m ./ha/... ./fsm ./fsm/fsmtest !./ha/hatest' \
	  -test 'hosts: -count=1 -p 1 -timeout 40m -run ^(TestHostsAreSupervised|TestGossipDecidesNothing|TestBoardsBringVMsBack|TestRealGuestsFailOver|TestStorageShutsARealGuestOut|TestGuestsUnderTheLeaseMove|TestRealGuestMigrates)$$ ./e2e/cluster'

e2e: setup build guest $(REPORT) ## run the tests with real processes and real guests
	$(REPORT) -test 'e2e: -count=1 -p 1 -timeout 40m ./e2e/...'

generate: check-go $(WEB)/node_modules/.package-lock.json ## write docs/objects.md from the comments in api, Go from the .proto files, and the types of the panel
	go run ./e2e/gen
	go run ./e2e/gen -protos
	mkdir -p build
	go build -o build/openapi ./e2e/openapi
	build/openapi >build/openapi.json
	e2e/setup/node.sh $(WEB)/node_modules/.bin/openapi-typescript build/openapi.json -o build/schema.d.ts >/dev/null
	(build/openapi -header; cat build/schema.d.ts) >$(WEB)/src/api/schema.d.ts

guest: bin/guest/tiny.qcow2 ## make the tiny guest of the demo and the tests in bin/guest

bin/guest/tiny.qcow2: $(wildcard e2e/lab/*.go e2e/lab/*.sh e2e/lab/cmd/guest/*.go) | setup
	go run ./e2e/lab/cmd/guest -out bin/guest

setup: check-go ## install the Debian packages that the tests and the demo need
	e2e/setup/install.sh e2e/lab/packages.txt

setup-race: check-go
	e2e/setup/install.sh e2e/setup/race-packages.txt

setup-shell: check-go
	e2e/setup/install.sh e2e/setup/shell-packages.txt

setup-browser: check-go
	e2e/setup/install.sh e2e/setup/browser-packages.txt

setup-vault:
	e2e/setup/vault.sh $(VAULT)

setup-bench: check-go
	e2e/setup/install.sh e2e/setup/bench-packages.txt

clean: ## remove what was built
	rm -rf bin build

check-go:
	@go version >/dev/null || { echo "make: Go is missing; install Go 1.26 from https://go.dev/dl"; exit 1; }
	@[[ "$$(go env GOVERSION)" =~ ^go1\.(2[1-9]|[3-9][0-9]) || "$$(go env GOVERSION)" == devel* ]] || \
	  { echo "make: $$(go env GOVERSION) is too old; install Go 1.26, or any from 1.21 on, which fetches 1.26 by itself"; exit 1; }

$(REPORT): check-go
	@go build -o $(REPORT) ./e2e/report
