#!/usr/bin/env bash
# Records what a release offers and stores, in testdata/COMMIT. It runs the tests of this
# directory with -record inside the source of that commit, so it needs the git history.
#
#   test/release/record.sh COMMIT [arguments of go test, such as -run TestSurface]
set -euo pipefail
cd "$(dirname "$0")"
commit=$(git rev-parse --short=7 "${1:?usage: record.sh COMMIT [arguments of go test]}^{commit}")
shift

tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
git -C ../.. archive "$commit" | tar -x -C "$tree"
rm -rf "$tree/test/release"
cp -r . "$tree/test/release"

mkdir -p "testdata/$commit"
go -C "$tree" test -buildvcs=false -count 1 -timeout 30m ./test/release "$@" -record "$PWD/testdata/$commit"
