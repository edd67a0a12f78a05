set -eu
cat >>"$config" <<CONF

[$new_stanza]
pg1-path=$keeper/postgres
pg1-port=$port
pg1-socket-path=$sockets
pg1-user=$su
CONF
