name: prepare
description: Restores the caches and installs micromamba.
runs:
  using: composite
  steps:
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
