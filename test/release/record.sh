#!/usr/bin/env bash
# Records what a release offers, stores and writes, in testdata/COMMIT. It needs the git history and the test servers.
#
#   test/release/record.sh COMMIT [the tests to record, such as TestSurface or TestRoutes/examples]
#
# For a new release, adapt not-run.txt of the one before, and empty the list in new-names.txt.
set -euo pipefail
cd "$(dirname "$0")"
commit=$(git rev-parse --short=7 "${1:?usage: record.sh COMMIT [TESTS]}^{commit}")
tests=${2:-TestGoAPI|TestSurface|TestState|TestRoutes}

tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
git -C ../.. archive "$commit" | tar -x -C "$tree"
rm -rf "$tree/test/release"
cp -r . "$tree/test/release"

mkdir -p "testdata/$commit"
touch "testdata/$commit"/{exceptions,not-run}.txt
record=(-buildvcs=false -tags servers -vet=off -count 1 -timeout 30m ./test/release -run "$tests" -record "$PWD/testdata/$commit")

if [[ $tests == TestRoutes* || $tests == TestState/defaults* ]]; then
	# These need only the program, so they also work for a release in whose source the tests don't compile.
	go -C "$tree" build -buildvcs=false -o bin/ ./cmd/mqbctl
	go -C ../.. test "${record[@]}" -source "$tree" -programs "$tree/bin"
else
	go -C "$tree" test "${record[@]}"
fi
