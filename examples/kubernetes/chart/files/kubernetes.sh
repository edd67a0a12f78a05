# shellcheck shell=bash
# api METHOD GROUP RESOURCE [ARGUMENT...] calls the Kubernetes API in the pod's namespace, and prints the response.
# The arguments are passed to curl. The token doesn't appear in those of any process.
api() {
  local account=/var/run/secrets/kubernetes.io/serviceaccount host=$KUBERNETES_SERVICE_HOST type=json
  [[ $host != *:* ]] || host="[$host]"
  [[ $1 != PATCH ]] || type=merge-patch+json
  curl --silent --show-error --max-time 30 --cacert $account/ca.crt --request "$1" \
    --header @<(printf 'Authorization: Bearer %s\n' "$(<$account/token)") --header "Content-Type: application/$type" \
    "${@:4}" "https://$host:$KUBERNETES_SERVICE_PORT/$2/namespaces/$(<$account/namespace)/$3"
}
