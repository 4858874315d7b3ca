name: prepare
description: Restores the caches and installs micromamba and the languages of the test servers.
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
    - name: Install Java, Maven, Node.js and Python
      shell: bash
      run: |
        micromamba create -y -q -p /opt/languages -c conda-forge openjdk=25 nodejs=26 python=3.15
        curl -fsSL https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/3.10.3/apache-maven-3.10.3-bin.tar.gz | tar -xz -C /opt
        printf '%s\n' /opt/languages/bin /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
