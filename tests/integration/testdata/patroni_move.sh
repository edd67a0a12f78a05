set -eu
mkdir -p -m 700 "$keeper"
cp "$data/pg_hba.conf" "$keeper/pg_hba.conf.patroni"
"$bin/pg_ctl" stop --pgdata "$data" --mode fast
mv -T "$data" "$keeper/postgres"
