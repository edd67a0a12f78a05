set -eu
export PGOPTIONS='-c search_path=pg_catalog -c role=none'
stolonctl wait
"$bin/psql" -Xq -v ON_ERROR_STOP=1 "$proxy" -c "
	select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name in ($slots)"
