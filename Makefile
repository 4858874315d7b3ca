# mqb. The targets that people use:
#   make demo       three nodes, a kill and a freeze, and a checker that counts every row
#   make build      bin/mqbd and bin/mqbctl
#   make test       unit tests, simulations, and a cluster under a kill and a freeze; it needs only Go
#   make test-all   also lint, the race detector and real servers; it names what it lacks
#   make test-kafka the tests of one system with its real server, or of any package with that name
#   make check      the loop while working: lint and tests of the packages with uncommitted changes
#   make lint       golangci-lint with gosec, apidiff against the releases, and govulncheck
#   make soak       further versions and sizes, long storms and packaging; test/soak.mk lists the parts
#   make scenarios  each scenario of docs/reference/generated/scenarios.md by name, with its result
#   make mutants    each guard taken out, one at a time, and the test that turns red
#   make bench      throughput, failover and fence cost, with their spread; BENCH=-peers beside other programs
#   make release    archives, .deb packages and images in dist/; nothing is published
#   make image      the container image $(IMAGE); make up, make down: deploy/compose.yml
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
GO ?= go
# The release of Go that go.mod names has security fixes that an installed one may lack.
# Without the module proxy, the installed one builds.
ifndef GOTOOLCHAIN
export GOTOOLCHAIN := $(shell GOTOOLCHAIN=auto $(GO) version >/dev/null 2>&1 && echo auto || echo local)
endif
# Programs, tests, tools and servers are all compiled as a release is. Each other set of flags would
# compile every dependency again, which takes minutes. The linker drops debug information, so none is made.
export CGO_ENABLED := 0
export GOFLAGS := $(sort $(shell $(GO) env GOFLAGS) -trimpath -gcflags=all=-dwarf=false)
# Fewer collections make compilers and linters faster.
QUICK := GOGC=400
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
LDFLAGS := -s -w -X github.com/mqbridge/mqb/cluster.Version=$(VERSION)
DOCKER ?= docker
# The plugin of the docker command, or the program of its own that Debian has.
COMPOSE ?= $(shell $(DOCKER) compose version >/dev/null 2>&1 && echo $(DOCKER) compose || echo docker-compose)
IMAGE ?= mqb
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0
VULNDB_VERSION ?= v0.0.0-20261105234957-e22db6528018
# An installed golangci-lint serves as well: make lint GOLANGCI=golangci-lint
# Avoid 2.12, which conda-forge has: its cache gives findings the paths of another checkout, so exceptions don't match.
GOLANGCI ?= $(GO) run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0

# An installed goreleaser serves as well, and saves minutes: make release GORELEASER=goreleaser
GORELEASER ?= $(GO) run github.com/goreleaser/goreleaser/v2@v2.18.2
# A package needs a version that starts with a number, also before the first tag.
RELEASE = $(if $(filter v%,$(VERSION)),$(VERSION:v%=%),0.0.0-$(VERSION))
DIST ?= dist

.PHONY: release packages build check test test-all tools scenarios mutants bench demo lint lint-code lint-api lint-security image up down clean

build:
	$(QUICK) $(GO) build -ldflags '$(LDFLAGS)' -o bin/ ./cmd/mqbd ./cmd/mqbctl

# Packages with uncommitted changes. Linting all that depend on them would take minutes.
CHANGED = $(filter-out ./test/system/deploy/schema/,$(sort $(dir $(wildcard $(addprefix ./,$(shell git diff --name-only HEAD -- '*.go'; git ls-files -o --exclude-standard '*.go'))))))

check:
	$(if $(CHANGED),$(GOLANGCI) run $(CHANGED))
	$(if $(CHANGED),$(GO) test -short $(addsuffix ...,$(filter-out ./,$(CHANGED))) . ./test/repository)

lint: lint-code lint-api lint-security

lint-code:
	$(QUICK) $(GOLANGCI) run
	$(GO) vet -tags mqbnofence ./checkpoint ./internal/hook/armed

# The test runs test/release/apidiff, and applies the exceptions of the release.
lint-api:
	$(GO) test -tags servers -vet=off -count 1 -run '^TestGoAPI$$' ./test/release

# The database of govulncheck is a Go module, so it needs nothing but the module proxy.
# make lint-security VULNDB_VERSION=latest looks for the newest findings.
lint-security:
	@module=$$($(GO) mod download -json golang.org/x/vulndb@$(VULNDB_VERSION) | sed -n 's/.*"Dir": "\(.*\)",/\1/p'); \
	rm -rf bin/vulndb; \
	$(GO) run golang.org/x/vulndb/cmd/indexdb@$(VULNDB_VERSION) -vulns "$$module/data/osv" -out bin/vulndb
	$(GO) run $(GOVULNCHECK) -db "file://$(CURDIR)/bin/vulndb" ./cmd/...

# Root may test what belongs to somebody else, and git refuses to look at that.
test test-all: GOFLAGS += -buildvcs=false

# Together with test-all, test omits the tests that would run again with the race detector or with more systems.
WITH_ALL = $(filter test-all,$(MAKECMDGOALS))
test: $(if $(WITH_ALL),tools)
	$(GO) run ./test/suite $(if $(WITH_ALL),-all) plain

# test/release covers lint-api.
test-all: test lint-code lint-security
	$(QUICK) $(GO) -C test/system/deploy/schema test -vet=off -count 1 ./...
	$(GO) run ./test/suite -all race servers

tools:
	@test/tools.sh check

# Systems whose packages have other names too.
PACKAGES_postgres := postgres|sqlx
PACKAGES_mysql := mysql|sqlx
PACKAGES_mariadb := $(PACKAGES_mysql)
PACKAGES_rabbitmq := amqp
PACKAGES_s3 := s3|objectstore
PACKAGES_sqs := aws
PACKAGES_sync := dbsync|replica
test-%:
	$(GO) run ./test/suite -all -only '$(or $(PACKAGES_$*),$*)' plain race servers

include test/soak.mk

scenarios:
	$(GO) run ./test/scenarios/run $(SCENARIOS)

mutants:
	$(QUICK) $(GO) run ./test/mutants $(MUTANTS)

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
	$(DOCKER) build -f deploy/Dockerfile.prebuilt $(2) bin/image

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
