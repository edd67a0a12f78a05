set -eu
export PGOPTIONS='-c search_path=pg_catalog -c role=none'
slot=$("$new/psql" -XAt "$to" -c "select 'back_' || oid from pg_database where datname = current_database()")
"$new/psql" -q -v ON_ERROR_STOP=1 "$from" >/dev/null <<SQL
select pg_drop_replication_slot('there_' || oid) from pg_database where datname = current_database();
drop publication there;
create subscription back connection '$to' publication back with (copy_data = false, create_slot = false, slot_name = $slot, synchronous_commit = on);
SQL
