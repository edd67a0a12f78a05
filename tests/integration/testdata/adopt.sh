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
create role :"su" superuser login password :'su_password';
create role :"repl" replication login password :'repl_password';
SQL
# 2. The last stop by Debian's tools; they must not start it again.
pg_ctlcluster "$version" "$cluster" stop
echo disabled >"$config/start.conf"
# 3. The data to where the keeper has its own.
mv "$data" "$keeper/postgres"
# 4. A cluster of it. Here is who may connect, in place of pg_hba.conf.
cat >existing.json <<JSON
{
  "initMode": "existing",
  "existingConfig": { "keeperUID": "$uid" },
  "pgHBA": [
    "local all all peer",
    "host all all samenet scram-sha-256"
  ]
}
JSON
stolonctl init --yes --file existing.json
