set -eu
patronictl show-config >patroni-dcs.yaml
cat >spec.yaml <<YAML
initMode: existing
existingConfig: {keeperUID: $leader}
synchronousReplication: $synchronous
usePgrewind: true
pgHBA:
- local all all peer
- host all all samenet scram-sha-256
YAML
patronictl pause --wait
