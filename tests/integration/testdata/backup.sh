set -eu
# Configure pgBackRest. The repository is the same for all machines.
cat >"$config" <<CONF
[global]
repo1-path=$repo
repo1-retention-full=2
start-fast=y
archive-copy=y
archive-mode-check=n
lock-path=$sockets/pgbackrest

[$stanza]
pg1-path=$keeper/postgres
pg1-port=$port
pg1-socket-path=$sockets
pg1-user=$su
CONF
# A script that runs pgBackRest on the master's machine only, with the password in the keeper's file.
cat >~/pgbackrest-on-master <<SCRIPT
#!/bin/sh
set -eu
PGPASSWORD=\$(cat "$su_passwordfile")
export PGPASSWORD PGOPTIONS='-c search_path=pg_catalog -c role=none'
standby=\$(psql -XAtw -h "$sockets" -p $port -U "$su" -d postgres -c 'select pg_is_in_recovery()')
[ "\$standby" = f ] || { echo "this host has a standby, nothing to do"; exit 0; }
exec pgbackrest --config="$config" --stanza="$stanza" "\$@"
SCRIPT
chmod +x ~/pgbackrest-on-master
