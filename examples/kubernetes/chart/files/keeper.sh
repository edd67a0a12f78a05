#!/bin/bash
# Starts the keeper, which must be process 1 (examples/kubernetes/README.md). Its uid follows the pod's ordinal.
set -euo pipefail

# For "kubectl exec -- psql".
(umask 077 && printf '*:*:*:%s:%s\n' "$PGUSER" "$(sed 's/[\\:]/\\&/g' /etc/stolon/passwords/superuser)" >"$PGPASSFILE")

exec stolon-keeper --uid "keeper${POD_NAME##*-}"
