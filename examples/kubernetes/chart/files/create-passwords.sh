#!/bin/bash
# Creates the Secret $SECRET_NAME with two random passwords. An existing Secret is never read or changed.
# Neither the passwords nor the token appear in the arguments of a process.
set -euo pipefail
account=/var/run/secrets/kubernetes.io/serviceaccount
host=$KUBERNETES_SERVICE_HOST
[[ $host != *:* ]] || host="[$host]"
url=https://$host:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/$(<$account/namespace)/secrets

password() { od -An -N24 -tx1 /dev/urandom | tr -d ' \n'; }
superuser=$(password)
replication=$(password)

secret() {
  printf '{"metadata": {"name": "%s", "labels": {"stolon-cluster": "%s"}},' "$SECRET_NAME" "$CLUSTER_NAME"
  printf '"stringData": {"%s": "%s", "%s": "%s"}}' "$SUPERUSER_KEY" "$superuser" "$REPLICATION_KEY" "$replication"
}

response=$(secret | curl --silent --show-error --max-time 30 --cacert $account/ca.crt \
  --header @<(printf 'Authorization: Bearer %s\n' "$(<$account/token)") --header 'Content-Type: application/json' \
  --data-binary @- --write-out '%{http_code}' "$url")
status=${response: -3}
case $status in
2??) echo "created Secret $SECRET_NAME" ;;
409) echo "Secret $SECRET_NAME exists and is kept" ;;
*)
  echo "create Secret $SECRET_NAME: HTTP status $status: $(grep -o '"message":.*' <<<"$response")" >&2
  exit 1
  ;;
esac
