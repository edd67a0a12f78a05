# Configuration of golangci-lint, which "./test lint" builds and runs.
# What a linter can't check, such as the purity of packages, is in internal/archtest.
version: "2"

run:
  build-tags: [integration]

linters:
  default: none
  enable:
    - depguard
    - errcheck
    - funlen
    - gochecknoinits
    - gocognit
    - govet
    - ineffassign
    - lll
    - nolintlint
    - revive
    - staticcheck
    - unused

  settings:
    errcheck:
      # Output to a terminal or a log: there is nowhere left to report a failure.
      exclude-functions: [fmt.Fprint, fmt.Fprintf, fmt.Fprintln]
    funlen:
      lines: 100
      statements: -1
    gocognit:
      min-complexity: 30
    lll:
      line-length: 120
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      enable-default-rules: true
      rules:
        - name: exported
          arguments: [disable-stuttering-check] # ClusterData and others are the public names of 0.17
        - name: unused-parameter
          exclude: [TEST]
        - name: file-length-limit
          arguments: [{max: 600}]
          exclude: [TEST]
    staticcheck:
      # As in staticcheck's own default, without the QF checks, which are refactorings for editors.
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, "-QF*"]

    depguard:
      rules:
        # The daemons communicate only through the store.
        keeper:
          files: ["**/internal/keeper/**", "!$test"]
          deny:
            - {pkg: stolon/internal/sentinel, desc: the daemons communicate only through the store}
            - {pkg: stolon/internal/proxy, desc: the daemons communicate only through the store}
        sentinel:
          files: ["**/internal/sentinel/**", "!$test"]
          deny:
            - {pkg: stolon/internal/keeper, desc: the daemons communicate only through the store}
            - {pkg: stolon/internal/proxy, desc: the daemons communicate only through the store}
        proxy:
          files: ["**/internal/proxy/**", "!$test"]
          deny:
            - {pkg: stolon/internal/keeper, desc: the daemons communicate only through the store}
            - {pkg: stolon/internal/sentinel, desc: the daemons communicate only through the store}

        # In the keeper, only steps change the instance. internal/archtest checks the interfaces of these packages.
        keeper-observers:
          files:
            - "**/internal/keeper/report/**"
            - "**/internal/keeper/snapshot/**"
            - "**/internal/keeper/progress/**"
            - "**/internal/keeper/checks/**"
            - "**/internal/keeper/monitor/**"
            - "**/internal/keeper/disks/**"
            - "**/internal/keeper/masterwatch/**"
            - "**/internal/keeper/commits/**"
            - "**/internal/keeper/unblock/**"
            - "**/internal/keeper/clusterview/**"
            - "!$test"
          deny:
            - {pkg: os$, desc: use the interfaces of this package}
            - {pkg: stolon/internal/atomicfile, desc: use the interfaces of this package}
            - {pkg: stolon/internal/keeper/archive, desc: use the interfaces of this package}
            - {pkg: stolon/internal/keeper/execute, desc: use the interfaces of this package}
            - {pkg: stolon/internal/keeper/statefile, desc: use the interfaces of this package}
            - {pkg: stolon/internal/postgresql/client, desc: use the interfaces of this package}
            - {pkg: stolon/internal/postgresql/datadir, desc: use the interfaces of this package}
            - {pkg: stolon/internal/postgresql/pgwal, desc: use the interfaces of this package}
            - {pkg: stolon/internal/postgresql/postmaster, desc: use the interfaces of this package}
            - {pkg: stolon/internal/postgresql/proc, desc: use the interfaces of this package}
            - {pkg: stolon/internal/postgresql/provision, desc: use the interfaces of this package}
            - {pkg: stolon/internal/postgresql/upgrade, desc: use the interfaces of this package}

        # Each of these dependencies is confined to the packages that are excluded with "!".
        test-support:
          files: [$all, "!$test", "!**/tests/**", "!**/internal/store/kv/kvtest/**", "!**/flagtest/**"]
          deny:
            - {pkg: stolon/tests, desc: only for tests}
            - {pkg: stolon/internal/doctest, desc: only for tests}
            - {pkg: stolon/internal/store/kv/kvtest, desc: only for tests}
            - {pkg: stolon/internal/store/kv/memory, desc: only for tests}
        subprocesses:
          files: [$all, "!$test", "!**/tests/**", "!**/internal/postgresql/**", "!**/internal/ctl/**", "!**/hook/**"]
          deny:
            - {pkg: os/exec, desc: "only internal/postgresql and internal/hook run programs, and stolonctl an editor"}
        sql:
          files: [$all, "!$test", "!**/tests/**", "!**/internal/postgresql/**", "!**/drill/**"]
          deny:
            - {pkg: database/sql, desc: only internal/postgresql and the drill run SQL}
            - {pkg: github.com/lib/pq, desc: only internal/postgresql and the drill run SQL}
        store-backends:
          files: [$all, "!$test", "!**/tests/**", "!**/internal/daemon/**"]
          deny:
            - {pkg: stolon/internal/store/kv/etcd, desc: use internal/daemon}
            - {pkg: stolon/internal/store/kv/consul, desc: use internal/daemon}
            - {pkg: stolon/internal/store/kv/kubernetes, desc: use internal/daemon}
        etcd:
          files: [$all, "!$test", "!**/tests/**", "!**/internal/store/kv/etcd/**"]
          deny:
            - {pkg: go.etcd.io/etcd, desc: use internal/store}
        consul:
          files: [$all, "!$test", "!**/tests/**", "!**/internal/store/kv/consul/**", "!**/internal/register/**"]
          deny:
            - {pkg: github.com/hashicorp, desc: use internal/store}
        kubernetes:
          files: [$all, "!$test", "!**/tests/**", "!**/internal/store/kv/kubernetes/**"]
          deny:
            - {pkg: k8s.io, desc: use internal/store}
        command-line:
          files:
            - "**/internal/**"
            - "!$test"
            - "!**/internal/ctl/**"
            - "!**/internal/daemon/**"
          deny:
            - {pkg: github.com/spf13, desc: take an Options struct instead of flags}

  exclusions:
    rules:
      - linters: [errcheck]
        source: '^\s*defer .*\.Close\(\)'
      # Table-driven tests are long, and check errors where they matter.
      - linters: [errcheck, funlen]
        path: '_test\.go$|^tests/'

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false

formatters:
  enable: [gofmt]
