# What make lint looks for. golangci-lint run --fix repairs blank lines and imports.
version: "2"
run:
  build-tags: [mqbhooks, servers, soak]
linters:
  default: none
  enable: [errorlint, gosec, govet, misspell, revive, staticcheck, unused, wsl_v5]
  settings:
    errorlint:
      errorf: false # %v hides errors on purpose that must not decide what happens next
    gosec: # single lines have "#nosec RULE -- reason"
      excludes:
        - G101 # the URLs in help texts and examples have passwords on purpose
        - G103 # unsafe views of bytes keep the hot path free of allocations; the race tests use them
        - G104 # errors of clean-up after another error
        - G115 # sizes and offsets are bounded where they are read
        - G118 # go vet finds contexts that nobody cancels
        - G202 # names in SQL are quoted, and values are bound or quoted for their type
        - G304 # the paths of routes go through internal/security/access, the others are the operator's
    misspell:
      ignore-rules: [mosquitto]
    revive:
      rules:
        - name: context-as-argument
        - name: error-naming
        - name: range-val-address
        - name: unreachable-code
    staticcheck:
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022]
    wsl_v5:
      default: none
      enable: [after-block]
  exclusions:
    rules:
      - path: _test\.go # misspelled keys, and errors that must be exactly these
        linters: [errorlint, misspell]
      - path: _test\.go|^test/|^internal/(hook/armed|testkit)/|(lease|source|sink|store)test/ # they run on the machine of a developer
        linters: [gosec]
formatters:
  enable: [gci, gofmt]
  settings:
    gci:
      sections: [standard, default, localmodule]
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
