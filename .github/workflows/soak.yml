name: soak

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-latest
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: echo "names=$(make -s -f test/soak.mk list-soak | jq -Rc 'split(" ")')" >>"$GITHUB_OUTPUT"

  soak:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    runs-on: ubuntu-latest
    timeout-minutes: 150
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --shm-size 1g
    env:
      GOTOOLCHAIN: auto
      GOFLAGS: -buildvcs=false
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # upgrades build the last release
      - uses: ./.github/actions/prepare
      - run: test/tools.sh install soak
      - run: make soak-${{ matrix.part }}
