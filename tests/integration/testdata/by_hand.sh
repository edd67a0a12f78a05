set -eu
export PGOPTIONS='-c search_path=pg_catalog -c role=none'
stolonctl update --patch '{"synchronousReplication": true, "minSynchronousStandbys": 1}'
# Writes wait for a standby from now on. Wait until the master has one in sync.
until [ "$(psql -XAtc "select count(*) > 0 from pg_stat_replication where sync_state = 'sync'" || true)" = t ]; do
	sleep 1
done
# The sentinel records that within four sleepIntervals.
sleep 20
stolonctl failkeeper "$master"
