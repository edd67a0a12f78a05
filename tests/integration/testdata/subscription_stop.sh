set -eu
export PGOPTIONS='-c search_path=pg_catalog -c role=none'
sql() { psql -XAtq -v ON_ERROR_STOP=1 -v sub="$sub" "$db"; }
oid=$(sql <<<"select s.oid from pg_subscription s join pg_database d on d.oid = subdbid
	where subname = :'sub' and datname = current_database()")
# Wait until each table has been copied, and then until the worker has stopped.
while [ -n "$(sql <<<"select 1 from pg_subscription_rel where srsubid = $oid and srsubstate <> 'r'")" ]; do sleep 1; done
sql <<<'alter subscription :"sub" disable'
while [ -n "$(sql <<<"select pid from pg_stat_subscription where subid = $oid")" ]; do sleep 1; done
sql <<<"select format('export slot=%s position=%s', subslotname,
	coalesce(pg_replication_origin_progress('pg_$oid', true), '0/0')) from pg_subscription where oid = $oid"
