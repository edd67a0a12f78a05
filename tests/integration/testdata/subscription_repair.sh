set -eu
export PGOPTIONS='-c search_path=pg_catalog -c role=none'
psql -XAtq -v ON_ERROR_STOP=1 -v sub="$sub" -v slot="$slot" -v position="$position" "$db" >/dev/null <<'SQL'
-- Continue after the last change that the old version has applied.
select 'pg_' || s.oid as origin from pg_subscription s join pg_database d on d.oid = subdbid
	where subname = :'sub' and datname = current_database() \gset
select pg_replication_origin_advance(:'origin', :'position')
	where pg_replication_origin_progress(:'origin', false) is null;
-- Only an enabled subscription can get its tables back. Until it has them, it must not find its slot.
alter subscription :"sub" set (slot_name = 'no_such_slot');
alter subscription :"sub" enable;
alter subscription :"sub" refresh publication with (copy_data = false);
alter subscription :"sub" set (slot_name = :'slot');
SQL
