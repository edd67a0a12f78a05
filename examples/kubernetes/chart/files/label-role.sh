#!/bin/bash
# The keeper's --role-hook. The label is for people: it may be outdated, so nothing may route clients by it.
# shellcheck source=/dev/null
. "${0%/*}/kubernetes.sh"
# The role changes while clients wait, and the label must not compete with the promotion for processor time.
sleep 2
api PATCH api/v1 "pods/$POD_NAME" --fail --retry 2 --retry-connrefused --output /dev/null \
  --data '{"metadata": {"labels": {"stolon-role": "'"$STOLON_ROLE"'"}}}'
