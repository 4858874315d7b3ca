# mqb. The targets that people use:
#   make demo    three nodes, a kill and a freeze, and a checker that counts every row
#   make check   golangci-lint for changed packages, and the short tests: the loop while working
#   make lint    golangci-lint, apidiff against the release, gosec and govulncheck
#   make test    everything, with real servers; what CI runs
#   make scenarios  each scenario of docs/scenarios.md by name, with its result
#   make mutants    each guard taken out, one at a time, and the test that turns red
#   make soak    the cluster in simulation: new seeds for SECONDS=600 and 100,000 generated routes; more histories of each checkpoint store; then 100,000 messages through each broker in a storm, and the storms of Once, of the outboxes and of sync
#   make rows    a part of make soak: TABLES=200 random tables from each database input, with a new SEED
#   make pairs   the end of make soak: inputs and outputs in pairs, frozen and killed; writes docs/proven-pairs.md
#   make bench   throughput, failover and fence cost, with their spread; BENCH=-peers beside other programs
#   make release archives, .deb packages and images in dist/; nothing is published
#   make build   bin/mqbd and bin/mqbctl
#   make image   the container image $(IMAGE); make up, make down: deploy/compose.yml
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
GO ?= go
# The release of Go that go.mod names has security fixes that an installed one may lack.
# Without the module proxy, the installed one builds.
ifndef GOTOOLCHAIN
export GOTOOLCHAIN := $(shell GOTOOLCHAIN=auto $(GO) version >/dev/null 2>&1 && echo auto || echo local)
endif
# Programs, tests, tools and servers are all compiled as a release is. Each other set of flags would
# compile every dependency again, which takes minutes.
export CGO_ENABLED := 0
export GOFLAGS := $(sort $(shell $(GO) env GOFLAGS) -trimpath)
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
LDFLAGS := -s -w -X github.com/mqbridge/mqb/cluster.Version=$(VERSION)
DOCKER ?= docker
# The plugin of the docker command, or the program of its own that Debian has.
COMPOSE ?= $(shell $(DOCKER) compose version >/dev/null 2>&1 && echo $(DOCKER) compose || echo docker-compose)
IMAGE ?= mqb
GOSEC := github.com/securego/gosec/v2/cmd/gosec@v2.30.0
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0
VULNDB_VERSION ?= v0.0.0-20261105234957-e22db6528018
# An installed golangci-lint of any version 2 serves as well: make lint GOLANGCI=golangci-lint
GOLANGCI ?= $(GO) run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0

# Packages whose tests start servers; make check leaves them to make test. They call a function of the
# harness that returns a server.
NEED_SERVERS = $$(grep -rlE "harness\.($$(sed -nE 's/^func ([A-Z]\w*)\(t testing\.TB.*\) \*\w+(Server|Broker|Cluster|ReplicaSet) \{.*/\1/p' test/harness/*.go | paste -sd'|'))\(" \
	--include='*_test.go' . | xargs -n1 dirname | sort -u | sed 's/^\.//; s/$$/$$/' | paste -sd'|')

# An installed goreleaser serves as well, and saves minutes: make release GORELEASER=goreleaser
GORELEASER ?= $(GO) run github.com/goreleaser/goreleaser/v2@v2.18.2
# A package needs a version that starts with a number, also before the first tag.
RELEASE = $(if $(filter v%,$(VERSION)),$(VERSION:v%=%),0.0.0-$(VERSION))
DIST ?= dist

.PHONY: release packages build check test scenarios mutants soak rows pairs bench demo lint lint-code lint-api lint-security image up down clean

build:
	$(GO) build -ldflags '$(LDFLAGS)' -o bin/ ./cmd/mqbd ./cmd/mqbctl

# Packages with uncommitted changes. Linting all that depend on them would take minutes.
CHANGED = $(filter-out ./test/deploy/schema/,$(sort $(dir $(wildcard $(addprefix ./,$(shell git diff --name-only HEAD -- '*.go'; git ls-files -o --exclude-standard '*.go'))))))

# The tests mostly wait, so more of them run at once than there are cores. The slowest package starts first.
check:
	$(if $(CHANGED),$(GOLANGCI) run $(CHANGED))
	$(GO) test -short -p 4 ./lease/raft $$($(GO) list ./... | grep -vE "/test/|$(NEED_SERVERS)")

lint: lint-code lint-api lint-security

lint-code:
	$(GOLANGCI) run
	$(GO) vet -tags mqbhooks,mqbnofence ./checkpoint/... ./connectors/...

# The test runs test/release/apidiff, and applies the exceptions of the release.
lint-api:
	$(GO) test -count 1 -run '^TestGoAPI$$' ./test/release

# What gosec does not look for, and why; single lines have "#nosec RULE -- reason":
#   G101  the URLs in help texts and examples have passwords on purpose
#   G103  unsafe views of bytes keep the hot path free of allocations; the race tests use them
#   G104  errors of clean-up after another error; golangci-lint sees to the rest
#   G115  sizes and offsets are bounded where they are read
#   G118  go vet finds contexts that nobody cancels
#   G202  names in SQL are quoted, and values are bound or quoted for their type
#   G304  the paths of routes go through internal/access, the others are the operator's
# Tools and servers of tests are left out: they run on the machine of a developer.
# The database of govulncheck is a Go module, so it needs nothing but the module proxy.
# make lint-security VULNDB_VERSION=latest looks for the newest findings.
lint-security:
	$(GO) run $(GOSEC) -quiet -exclude=G101,G103,G104,G115,G118,G202,G304 -exclude-dir=test -exclude-dir=leasetest -exclude-dir=sourcetest -exclude-dir=sinktest -exclude-dir=storetest ./...
	@module=$$($(GO) mod download -json golang.org/x/vulndb@$(VULNDB_VERSION) | sed -n 's/.*"Dir": "\(.*\)",/\1/p'); \
	rm -rf bin/vulndb; \
	$(GO) run golang.org/x/vulndb/cmd/indexdb@$(VULNDB_VERSION) -vulns "$$module/data/osv" -out bin/vulndb
	$(GO) run $(GOVULNCHECK) -db "file://$(CURDIR)/bin/vulndb" ./cmd/...

test:
	./test/run.sh

scenarios:
	$(GO) run ./test/scenarios/run $(SCENARIOS)

mutants:
	$(GO) run ./test/mutants $(MUTANTS)

SECONDS ?= 600
soak:
	MQB_SIM_SECONDS=$(SECONDS) $(GO) test -count 1 -timeout 0 -run TestSeeds -v ./test/simulation
	MQB_SIM_COUNT=100000 $(GO) test -count 1 -timeout 0 -run TestGeneratedRoutes ./test/simulation
	$(GO) test -count 20 -timeout 0 -run '^TestStore$$' ./checkpoint/...
	$(GO) test -count 1 -timeout 0 ./test/differential -all
	MQB_STORM_MESSAGES=100000 $(GO) test -count 1 -timeout 0 -p 1 -run InAStorm -v ./connectors/...
	MQB_OBJECTS=1000000 $(GO) test -count 1 -timeout 0 -run TestManyObjects -v ./connectors/objectstore
	MQB_ONCE_CHARGES=10000 $(GO) test -count 1 -timeout 0 -run InAStorm -v ./test/library
	MQB_VERIFY_ROWS=1000000 MQB_VERIFY_PAIRS=all $(GO) test -count 1 -timeout 0 -run 'TestVerifyFindsAndRepairs|TestVerifyIsClean' -v ./test/dbsync
	MQB_SYNC_POSTGRES=18 $(GO) test -count 1 -timeout 0 -run 'TestPostgres|TestTheCheck' ./test/dbsync
	MQB_EVENT_STRIKES=20 MQB_OUTBOX_OUTAGE=1m MQB_CLICKHOUSE_STRIKES=12 $(GO) test -count 1 -timeout 0 -v \
		-run 'TestKafkaHasExactlyTheCommittedEventsInAStorm|TestASharedOutboxBridges|TestChangesReachClickHouseOnce' ./test/seeds
	MQB_SYNC_STRIKES=10 MQB_SYNC_RATE=400 MQB_SYNC_BRANCHES=5 MQB_SYNC_READS=10 $(GO) test -count 1 -timeout 0 -parallel 1 -v ./test/dbsync/storm
	MQB_PARQUET_SEEDS=400 MQB_PARQUET_READ_SEEDS=200 MQB_CODEC_SEEDS=400 MQB_REGISTRY_SCHEMAS=40 $(GO) test -count 1 -timeout 0 ./test/formats/...
	$(MAKE) rows
	$(MAKE) pairs

TABLES ?= 200
SEED ?= $(shell date +%s)
rows:
	MQB_ROWS_TABLES=$(TABLES) MQB_ROWS_SEED=$(SEED) $(GO) test -count 1 -timeout 0 -parallel 6 -run 'TestRandomTables/$(INPUTS)' ./test/rows -all

# The pairs mostly wait, so several run at once.
pairs:
	$(GO) test -count 1 -timeout 0 -parallel 6 -run 'TestPairsInAStorm/$(PAIRS)' -v ./test/pairs -all -write

bench:
	$(GO) run ./test/bench $(BENCH)

demo: build
	bin/mqbctl demo

# The image has no system that could be built in: its programs come from here.
# $(call build-image,PROGRAMS,FLAGS OF DOCKER BUILD)
build-image = rm -rf bin/image; \
	mkdir -p bin/image/volumes/data bin/image/volumes/files/in; \
	mkdir -m 1777 bin/image/volumes/tmp; \
	cp $(1) bin/image/; \
	$(DOCKER) build -f deploy/Dockerfile --target prebuilt $(2) bin/image

image: build
	$(call build-image,bin/mqbd bin/mqbctl,-t $(IMAGE))

up: image
	MQB_IMAGE=$(IMAGE) $(COMPOSE) -f deploy/compose.yml up -d

# Volumes stay: add -v to the command to remove them.
down:
	$(COMPOSE) -f deploy/compose.yml --profile monitoring down

# Only BuildKit builds for another architecture. The images share a name, so none stays in Docker.
release: packages
	export DOCKER_BUILDKIT=1; for programs in $(DIST)/mqbd_linux_*; do \
		target=$${programs##*/mqbd_linux_}; arch=$${target%%_*}; file=mqb_$(RELEASE)_linux_$$arch.image.tar.gz; \
		$(call build-image,$$programs/mqbd $(DIST)/mqbctl_linux_$$target/mqbctl,--platform linux/$$arch -t $(IMAGE):$(RELEASE)); \
		$(DOCKER) save $(IMAGE):$(RELEASE) | gzip -1 >$(DIST)/$$file; \
		$(DOCKER) rmi $(IMAGE):$(RELEASE); \
		(cd $(DIST); shasum -a 256 $$file >>checksums.txt); \
	done

# The part of a release that needs no Docker.
packages:
	MQB_RELEASE=$(RELEASE) $(GORELEASER) release --snapshot --clean $(GORELEASER_FLAGS)

clean:
	rm -rf bin dist
