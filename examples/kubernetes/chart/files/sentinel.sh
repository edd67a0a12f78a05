#!/bin/bash
# Starts the sentinel. Only a new cluster gets the specification of the values, which may be invalid after an upgrade.
set -euo pipefail
trap 'exit 0' TERM
values=/etc/stolon/spec/cluster-spec.json

until spec=$(stolonctl spec 2>/tmp/error); do
  if ! grep -q '^nil cluster data' /tmp/error; then
    cat /tmp/error >&2
    sleep 1
  elif [[ $(jq -r .initMode $values) == new ]]; then
    exec stolon-sentinel --initial-cluster-spec $values
  else
    stolonctl init --yes --file $values >/dev/null
  fi
done

# The initial specification applies again if the store is wiped. Only initMode new then leaves the keepers' data alone:
# pitr would replace it by the backup. A standby cluster can't have that mode.
[[ $(jq -r .role <<<"$spec") != standby ]] || exec stolon-sentinel
(umask 077 && jq '.initMode = "new" | del(.pitrConfig, .existingConfig)' <<<"$spec" >/tmp/cluster-spec.json)
exec stolon-sentinel --initial-cluster-spec /tmp/cluster-spec.json
