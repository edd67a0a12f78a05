set -eu
# 1. On every host: add a stanza for the new version.
cat >>"$config" <<CONF

[$new_stanza]
pg1-path=$keeper/postgres
pg1-port=$port
pg1-socket-path=$sockets
pg1-user=$su
CONF
# 2. Once: upgrade, and let the new version archive to that stanza.
stolonctl upgrade --to "$version" --writes wait --yes \
	--set "archive_command=pgbackrest --config=$config --stanza=$new_stanza archive-push %p"
# 3. On every host: let the scheduled backups use that stanza.
sed -i "s/--stanza=[^ ]*/--stanza=$new_stanza/" ~/pgbackrest-on-master
# 4. On the master's host: create the stanza, and make its first backup.
~/pgbackrest-on-master stanza-create
~/pgbackrest-on-master check
~/pgbackrest-on-master backup --type=full
