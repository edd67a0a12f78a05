name: Bug report
description: stolon did something other than its documentation says.
body:
  - type: markdown
    attributes:
      value: |
        Don't report a vulnerability here: SECURITY.md says how to report it privately.

        **Run `stolonctl report` as soon as you can.** It saves the current state of the cluster. Keep the sentinels'
        logs too, because they have everything on which an election was decided.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the time and its zone, your commands and their output, and the steps that reproduce it.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions and platform
      description: Say whether any process still runs stolon 0.17.
      value: |
        - stolon (`stolonctl --version`):
        - PostgreSQL:
        - Store (etcd, Consul or Kubernetes) and its version:
        - Installed with (packages, Compose, the Helm chart, ...):
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: The file that `stolonctl report` wrote
      description: >-
        Attach it here, or say why there is none. It contains no commands, passwords or connection strings, but it has
        names, addresses and other settings. This issue is public, so check the file first.
    validations:
      required: true
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: >-
        The report contains no logs. Attach those of the keepers, sentinels and proxies from the time of the incident.
        Review them first, because the statements in PostgreSQL's log may contain personal data.
