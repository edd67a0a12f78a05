set -eu
export PGOPTIONS='-c search_path=pg_catalog -c role=none'
# The old server is down, so its slot can't be dropped. A new slot retains later
# changes for it.
"$new/psql" -XAtq -v ON_ERROR_STOP=1 "$to" >/dev/null <<'SQL'
alter subscription there disable;
alter subscription there set (slot_name = none);
drop subscription there;
create publication back for all tables;
select pg_create_logical_replication_slot('back_' || md5(current_database()), 'pgoutput');
SQL
