set -euo pipefail
export PGOPTIONS='-c search_path=pg_catalog -c role=none'
# Sequences are not replicated, so advance them with a safety margin.
"$new/psql" -XAtq "$from" -c "
	select format('select setval(%L, %s);', format('%I.%I', schemaname, sequencename), coalesce(last_value, start_value) + 10000 * increment_by)
	from pg_sequences" | "$new/psql" -XAtq -v ON_ERROR_STOP=1 "$to" >/dev/null
