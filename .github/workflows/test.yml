name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: golang:1.26-bookworm
      # A test mounts a small disk to fill it. Without an init, killed servers would stay as zombies.
      options: --privileged --init --shm-size 1g
    env:
      GOTOOLCHAIN: auto
    steps:
      - uses: actions/checkout@v5
      - uses: actions/cache@v4
        with:
          path: |
            /go/pkg/mod
            ~/.cache
          key: test-${{ hashFiles('**/go.sum', 'test/harness/*.go') }}
          restore-keys: test-
      - name: Install micromamba
        shell: bash
        run: |
          apt-get update -qq
          apt-get install -y -qq bzip2
          curl -fsSL https://micro.mamba.pm/api/micromamba/linux-64/latest | tar -xj -C /usr/local bin/micromamba
      - run: .ci/run
