# The part that tests the chart's values for S3, without Kubernetes. Sourced by ./run.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./run and hosts.sh set them

chart=examples/kubernetes/chart

# keeper_environment prints the variables of the keeper's container that concern backups, as Helm renders them.
keeper_environment() {
	"$KUBERNETES_BIN/helm" template db $chart --show-only templates/keeper.yaml --set backup.enabled=true \
		--set backup.s3.bucket=backups --set backup.s3.endpoint=s3.example.com:9000 --set backup.options.repo1-storage-ca-file=/etc/stolon/tls/ca.crt |
		sed -nE 's/^ *- \{name: (PG[A-Z0-9_]*|STKEEPER_PG_(SU|REPL)_[A-Z]*), value: (.*)\}$/export \1=\3/p'
}

# check_chart_scripts runs the chart's scripts on the host $1, beside a PostgreSQL at the paths of a pod.
check_chart_scripts() {
	local variables
	variables=$(keeper_environment)
	[[ $variables = *PGBACKREST_REPO1_S3_BUCKET* ]] || die "Helm has rendered no variables for S3: $variables"
	need_tool s3 .
	docker cp .test/bin/s3 "$net-$1:/usr/local/bin/s3" >/dev/null
	on "$1" <<<'mkdir -p /etc/stolon/{tls,passwords}'
	docker cp $chart/files "$net-$1:/etc/stolon/scripts" >/dev/null
	on "$1" <<<'cat >/etc/stolon/pod.env <<END'$'\n'"$variables"$'\nEND'

	quiet on "$1" <<END
set -eu
mkdir -p /etc/postgresql-common && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf
apt-get update && apt-get install -y --no-install-recommends -o Dpkg::Options::=--force-confold postgresql-$postgres_version pgbackrest jq </dev/null
echo '127.0.0.1 s3.example.com backups.s3.example.com' >>/etc/hosts
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=s3 -addext 'subjectAltName = DNS:*.s3.example.com' \
	-keyout /root/s3.key -out /etc/stolon/tls/ca.crt
systemd-run --unit chart-s3 s3 s3.example.com 9000 backups /etc/stolon/tls/ca.crt /root/s3.key
chmod +x /etc/stolon/scripts/*.sh
echo secret | tee /etc/stolon/passwords/{superuser,replication}
install -d -o postgres /stolon-data
END

	quiet docker exec -i -u postgres -w /tmp "$net-$1" bash -c "$(
		cat <<'END'
set -eu
. /etc/stolon/pod.env
export PGBACKREST_REPO1_S3_KEY=key PGBACKREST_REPO1_S3_KEY_SECRET=secret PGPASSWORD=secret # from Secrets
PATH=$(echo /usr/lib/postgresql/*/bin):$PATH
script=/etc/stolon/scripts/pgbackrest.sh
start() { pg_ctl start -D "$1" -l "$1.log" -o "-k /tmp --listen_addresses= --archive_mode=$2 --archive_command='$script archive %p'"; }
orders() { psql -Atc 'select count(*) from orders'; }

initdb -U "$PGUSER" --pwfile /etc/stolon/passwords/superuser -A scram-sha-256 /stolon-data/postgres
start /stolon-data/postgres always
psql -c "create role $STKEEPER_PG_REPL_USERNAME" -c 'create table orders as select 1' -c 'select pg_switch_wal()'
until [ "$(psql -Atc 'select archived_count > 0 or failed_count > 2 from pg_stat_archiver')" = t ]; do sleep 1; done
$script job full
psql -c 'insert into orders values (2)'
$script job check
pg_ctl stop -D /stolon-data/postgres

$script restore /stolon-data/restored "$PGBACKREST_STANZA" ''
start /stolon-data/restored off
[ "$(orders)" = 2 ]
pg_ctl stop -D /stolon-data/restored
END
	)" </dev/null
	say "seen: the chart's scripts archive to S3, make a backup there, and restore it"
}

part_chart() {
	need_kubernetes helm
	use_debian 13
	clean
	boot db1
	check_chart_scripts db1
}
