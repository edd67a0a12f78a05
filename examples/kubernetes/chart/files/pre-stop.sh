#!/bin/bash
# pre-stop.sh SECONDS delays a keeper's shutdown. In a rolling update it then moves the master to a pod that is already
# updated, so that it moves only once. In any other case, or if this fails, the keeper does its own switchover.
set -euo pipefail
# shellcheck source=/dev/null
. "${0%/*}/kubernetes.sh"
# shellcheck source=/dev/null
. "${0%/*}/sql.sh"

sleep "$1"
PGPASSWORD=$(</etc/stolon/passwords/superuser) # it may have changed since the pod started
export PGPASSWORD
[[ $(PGCONNECT_TIMEOUT=2 sql --command 'select pg_is_in_recovery()') == f ]] || exit 0

# pods prints this pod and those with higher ordinals, which Kubernetes updates first. The Role allows no list.
pods() {
  local n=${POD_NAME##*-}
  while api GET api/v1 "pods/${POD_NAME%-*}-$n" --fail --max-time 2 2>/dev/null; do n=$((n + 1)); done
}

ordinal=$(pods | jq --slurp -e '
  def ordinal: .metadata.name | split("-") | last | tonumber;
  def revision: .metadata.labels["controller-revision-hash"];
  .[0] as $self
  | [.[1:][] | select(revision != ($self | revision) and .metadata.deletionTimestamp == null)
    | select(any(.status.conditions[]?; .type == "Ready" and .status == "True")) | ordinal] | max') || exit 0
timeout 25 stolonctl switchover --yes --timeout 10s --to "keeper$ordinal" &>/proc/1/fd/2 || true
