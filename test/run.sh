#!/usr/bin/env bash
# Everything that decides whether mqb works, on a new Debian machine as well as
# on this one. Real servers are installed and built by the tests' harness where
# they are missing, cached outside the tree ($MQB_TEST_CACHE).
set -euo pipefail
cd "$(dirname "$0")/.."

fail() { echo "make test: $*" >&2; exit 1; }
command -v go >/dev/null || fail "Go is missing; see go.mod for the version"
command -v gcc >/dev/null || fail "gcc is missing (the race detector needs it): apt-get install gcc libc6-dev"
command -v apt-get >/dev/null || fail "needs Debian, whose packages have the servers; use 'make check' for the tests that need no server"
missing=()
command -v java >/dev/null || missing+=(default-jre-headless)
command -v mvn >/dev/null || missing+=(maven)
compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || missing+=(postgresql)
for tool in python3 zstd lz4; do
  command -v $tool >/dev/null || missing+=("$tool")
done
if [ ${#missing[@]} -gt 0 ] && [ "$(id -u)" != 0 ]; then
  fail "packages are missing; as root: apt-get install --no-install-recommends ${missing[*]}"
fi
if [ ${#missing[@]} -gt 0 ]; then
  echo "installing ${missing[*]}"
  # A new machine may be busy with its own updates.
  wait=(-o DPkg::Lock::Timeout=300)
  apt-get "${wait[@]}" update -qq
  RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get "${wait[@]}" install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
fi

# Root builds here what may belong to somebody else, and git refuses to look at that.
export GOFLAGS="${GOFLAGS:-} -buildvcs=false"

report=${MQB_TEST_REPORT:-}
if [ -z "$report" ]; then
  report=$(mktemp -d)
  trap 'rm -rf "$report"' EXIT
fi
mkdir -p "$report"
report=$(realpath "$report") # GOBIN must be absolute
GOBIN=$report go install gotest.tools/gotestsum@v1.13.0

stage() { printf '\n== %s (at %d:%02d)\n' "$1" $((SECONDS / 60)) $((SECONDS % 60)); }
# The linter runs go vet. Results are never taken from the cache, which knows nothing of servers.
run() { # name, then arguments of go test
  local name=$1; shift
  stage "$name"
  "$report/gotestsum" --format pkgname --jsonfile "$report/$name.json" -- -vet=off -count=1 "$@" || status=1
}

status=0
# Where goroutines meet: with the race detector. The stores on real servers spend
# their time in the servers and run without it.
race=(./internal/hook/... ./message/... ./lease ./lease/kv ./lease/leasetest ./lease/memory ./lease/raft ./checkpoint ./checkpoint/memory ./checkpoint/coordinator ./actors/... ./cluster/... ./middleware/...)
# In the first, the race detector sees a race of a library. The second would take it over a minute.
norace='^(TestAFullRestartAtNewAddressesKeepsEverything|TestTenThousandPartitionsArePlacedAndTakenOver)$'
CGO_ENABLED=1 run race -race -skip "$norace" -timeout 25m "${race[@]}"
run norace -run "$norace" ./lease/raft ./cluster
# Whole clusters, one package at a time: they measure time against each other.
system=$(go list ./cmd/... ./daemon ./test/...)
# shellcheck disable=SC2086 # a list of packages
plain=$(comm -23 <(go list ./... | sort) <(go list "${race[@]}" $system | sort))
only=()
if [ "$(id -u)" != 0 ]; then
  echo "without root, the tests of full disks, of containers and of attacks by other users are left out"
  only=(-skip '^TestDiskFull')
  system=$(grep -v -e /test/attacks -e /test/deploy <<<"$system")
fi
# The slowest packages start first, so that none of them runs alone at the end.
# shellcheck disable=SC2086
run plain "${only[@]}" -timeout 30m ./connectors/{sqlx,kafka,amqp,aws} $plain
# Clusters spend a quarter of their time waiting, and the linters get that time. test/release covers lint-api.
# A background job would ignore Ctrl-C.
env --default-signal=INT nice -n 19 make -s -k lint-code lint-security >"$report/lint.log" 2>&1 &
linters=$!
# shellcheck disable=SC2086
run system "${only[@]}" -p 1 -timeout 40m $system
stage lint
wait $linters || status=1
cat "$report/lint.log"
stage schema
go -C test/deploy/schema test -count=1 ./... || status=1

stage "what became of the records of each output that was attacked"
go run ./test/outcomes "$report"/*.json || status=1

if grep -l '"Action":"skip".*"Test"' "$report"/*.json >/dev/null 2>&1; then
  grep -h '"Action":"skip".*"Test"' "$report"/*.json
  fail "tests were skipped; nothing may be"
fi
exit $status
