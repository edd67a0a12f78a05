# shellcheck shell=bash
# Creates the Secrets $SECRET_NAME, $PGBOUNCER_SECRET_NAME and $APP_SECRET_NAME, if set, with random passwords.
# An existing Secret is never read or changed. It runs after kubernetes.sh.
set -euo pipefail

password() { od -An -N24 -tx1 /dev/urandom | tr -d ' \n'; }

# create NAME DATA creates a Secret. DATA is an expression of jq, in which each "input" is a new password.
create() {
  local response status
  response=$(printf '"%s" ' "$(password)" "$(password)" |
    jq -n --arg name "$1" '{metadata: {name: $name, labels: {"stolon-cluster": env.CLUSTER_NAME}}}'" | .stringData = ($2)" |
    api POST api/v1 secrets --data-binary @- --write-out '%{http_code}')
  status=${response: -3}
  case $status in
  2??) echo "created Secret $1" ;;
  409) echo "Secret $1 exists and is kept" ;;
  *)
    echo "create Secret $1: HTTP status $status: $(grep -o '"message":.*' <<<"$response")" >&2
    exit 1
    ;;
  esac
}

[[ -z ${SECRET_NAME:-} ]] || create "$SECRET_NAME" '{(env.SUPERUSER_KEY): input, (env.REPLICATION_KEY): input}'
[[ -z ${PGBOUNCER_SECRET_NAME:-} ]] || create "$PGBOUNCER_SECRET_NAME" '{password: input}'
[[ -z ${APP_SECRET_NAME:-} ]] || create "$APP_SECRET_NAME" '
  {username: env.APP_USER, password: input, host: env.APP_HOST, port: env.APP_PORT, dbname: env.APP_DATABASE}
  | .uri = "postgresql://\(.username):\(.password)@\(.host):\(.port)/\(.dbname)"
  | if env.APP_SSLMODE then .uri += "?sslmode=\(env.APP_SSLMODE)" else . end'
