set -eu
# 1. Configure pgBackRest. The repository is the same for all hosts.
cat >"$config" <<CONF
[global]
repo1-path=$repo
repo1-retention-full=2
start-fast=y
archive-copy=y
archive-mode-check=n

[$stanza]
pg1-path=$keeper/postgres
pg1-port=$port
pg1-socket-path=$sockets
pg1-user=$su
CONF
# 2. Store the superuser's password, with colons and backslashes escaped.
umask 077
echo "*:$port:*:$su:$(sed 's/[\\:]/\\&/g' "$su_passwordfile")" >>~/.pgpass
# 3. Once, on the master's host: create the repository, and turn archiving on.
pgbackrest --config="$config" --stanza="$stanza" stanza-create
stolonctl update --patch --file - <<JSON
{
  "automaticPgRestart": true,
  "pgParameters": {
    "archive_mode": "always",
    "archive_command": "pgbackrest --config=$config --stanza=$stanza archive-push %p"
  }
}
JSON
