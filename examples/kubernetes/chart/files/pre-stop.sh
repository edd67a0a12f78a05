#!/bin/bash
# pre-stop.sh SECONDS delays a keeper's shutdown. In a rolling update it then moves the master to a pod that is already
# updated, so that it moves only once. In any other case, or if this fails, the keeper does its own switchover.
set -euo pipefail
# shellcheck source=/dev/null
. "${0%/*}/kubernetes.sh"

sleep "$1"
PGPASSWORD=$(</etc/stolon/passwords/superuser) # it may have changed since the pod started
export PGPASSWORD
[[ $(PGCONNECT_TIMEOUT=2 psql --no-psqlrc --no-password -Atc 'select pg_is_in_recovery()') == f ]] || exit 0

# Kubernetes updates the pods in descending order.
ordinal=$(api GET api/v1 "pods?labelSelector=component=stolon-keeper,stolon-cluster=$STOLON_CLUSTER_NAME" --fail --max-time 2 | jq -e '
  def ordinal: .metadata.name | split("-") | last | tonumber;
  def revision: .metadata.labels["controller-revision-hash"];
  (.items[] | select(.metadata.name == env.POD_NAME)) as $self
  | [.items[] | select(ordinal > ($self | ordinal) and revision != ($self | revision) and .metadata.deletionTimestamp == null)
    | select(any(.status.conditions[]?; .type == "Ready" and .status == "True")) | ordinal] | max') || exit 0
timeout 25 stolonctl switchover --yes --timeout 10s --to "keeper$ordinal" &>/proc/1/fd/2 || true
