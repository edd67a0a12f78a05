set -eu
mv -T "$keeper/postgres" "$data"
cp "$keeper/pg_hba.conf.patroni" "$data/pg_hba.conf"
rm "$data/postgresql.auto.conf"
