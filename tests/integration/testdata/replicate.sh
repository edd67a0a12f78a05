set -eu
export PGOPTIONS='-c search_path=pg_catalog -c role=none'
# 1. Roles and tables, but not their rows.
"$new/pg_dumpall" --roles-only --dbname "$from" | grep -vE " ROLE \"?($su|$repl)\"?[ ;]" | "$new/psql" -q -v ON_ERROR_STOP=1 "$to"
"$new/pg_dump" --schema-only --dbname "$from" | "$new/psql" -q -v ON_ERROR_STOP=1 "$to"
# 2. The rows, and all that is written from now on.
"$new/psql" -q "$from" -c "create publication there for all tables"
# A slot's name must be unique among all databases.
slot=$("$new/psql" -XAt "$from" -c "select 'there_' || oid from pg_database where datname = current_database()")
"$new/psql" -q "$to" -c "create subscription there connection '$from' publication there with (slot_name = $slot, synchronous_commit = on)"
# 3. The subscriber's timeline, from which the cutover can tell whether its master has changed.
timeline=$("$new/psql" -XAt "$to" -c "select left(pg_walfile_name(pg_current_wal_lsn()), 8)")
"$new/psql" -q "$to" -c "comment on subscription there is '$timeline'"
