set -eu
mkdir -p -m 700 "$keeper"
# 1. The roles that stolon needs, with the keepers' passwords.
PGOPTIONS='-c search_path=pg_catalog -c role=none' psql -d postgres -v ON_ERROR_STOP=1 <<'SQL'
set log_statement = none;
set log_min_duration_statement = -1;
set log_min_error_statement = panic;
set password_encryption = 'scram-sha-256';
\set su `echo "$su"`
\set su_password `cat "$su_passwordfile"`
\set repl `echo "$repl"`
\set repl_password `cat "$repl_passwordfile"`
select format('create role %I', name) from (select :'su' union select :'repl') as needed (name)
	where name not in (select rolname from pg_roles) \gexec
alter role :"su" superuser login password :'su_password';
alter role :"repl" replication login password :'repl_password';
SQL
# 2. Stop PostgreSQL, and keep Debian's tools from starting it again.
pg_ctlcluster "$version" "$cluster" stop
echo disabled >"$config/start.conf"
# 3. Move the data into the keeper's directory.
mv "$data" "$keeper/postgres"
# 4. Create the cluster. pgHBA replaces the rules of pg_hba.conf.
cat >existing.json <<JSON
{
  "initMode": "existing",
  "existingConfig": { "keeperUID": "$uid" },
  "usePgrewind": true,
  "maxRetainedWal": 8192,
  "pgParameters": { "max_slot_wal_keep_size": "10GB" },
  "pgHBA": [
    "local all all peer",
    "host all all samenet scram-sha-256"
  ]
}
JSON
stolonctl init --yes --file existing.json
