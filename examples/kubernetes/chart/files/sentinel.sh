#!/bin/bash
# Starts the sentinel with the specification for an empty store. No sentinel replaces cluster data with it, and no
# keeper replaces its data for it: after the loss of the store, "stolonctl status" says how to continue.
set -euo pipefail
trap 'exit 0' TERM

until spec=$(stolonctl spec 2>/tmp/error); do
  if grep -q '^nil cluster data' /tmp/error; then
    exec stolon-sentinel --initial-cluster-spec /etc/stolon/spec/cluster-spec.json
  fi
  cat /tmp/error >&2
  sleep 1
done

# The values may be invalid after an upgrade, so an existing cluster keeps its own specification. It must not name a
# keeper to adopt, which may have become a standby since.
umask 077
jq 'if .initMode == "existing" then .initMode = "new" | del(.existingConfig, .role) else . end' <<<"$spec" >/tmp/cluster-spec.json
exec stolon-sentinel --initial-cluster-spec /tmp/cluster-spec.json
