set -eu
export PGOPTIONS='-c search_path=pg_catalog -c role=none'
"$new/psql" -q -v ON_ERROR_STOP=1 "$from" >/dev/null <<SQL
select pg_drop_replication_slot('there_' || md5(current_database()));
drop publication there;
select 'back_' || md5(current_database()) as slot \gset
create subscription back connection '$to' publication back with (copy_data = false, create_slot = false, slot_name = :slot, synchronous_commit = on);
SQL
