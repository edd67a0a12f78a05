# The parts that test examples/ansible. An ordinary user runs it on a controller, through SSH and sudo. Sourced by ./run.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./run and hosts.sh set them
# shellcheck disable=SC2317 # within calls the conditions
# shellcheck disable=SC2016 # the hosts expand the variables

manual=doc/getting-started/install.md

edit_inventory() { control <<<"sed -i '$(rename <<<"$1")' ~/cluster/inventory.yml"; }
extend_inventory() { docker exec -i "$net-controller" tee -a /home/admin/cluster/inventory.yml <<<"$1" >/dev/null; }

# add_application_machine puts its group first, so that extend_inventory still adds to the variables.
add_application_machine() { control <<<"cd ~/cluster; { echo '$(block $manual stolon_proxies:)'; cat inventory.yml; } >new; mv new inventory.yml"; }

copy_sources() {
	control <<<'rm -rf bin examples'
	tar -c examples/{ansible,etcd,monitoring} bin/packages bin/etcd bin/etcdctl | docker exec -i "$net-controller" runuser -u admin -- tar -x -C /home/admin/stolon
}

create_account() {
	on "$1" <<'END'
useradd -m -s /bin/bash admin
install -d -o admin /home/admin/.ssh /home/admin/stolon
echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
END
}

# boot_managed starts new hosts that the controller can log in to.
boot_managed() {
	local host
	boot "$@"
	for host in "$@"; do
		create_account "$host"
		on "$host" <<<"echo '$(control <<<'cat ~/.ssh/id_ed25519.pub')' >/home/admin/.ssh/authorized_keys"
		control <<<"ssh -q -o StrictHostKeyChecking=accept-new $(address "$host") true"
	done
}

# prepare_controller follows the manual up to the playbook, on the release $1 of Debian.
prepare_controller() {
	use_debian "$1"
	[ "$(block $manual stolon_databases:)" = "$(cat examples/ansible/inventory.yml)" ] || die "$manual shows another inventory than the example"
	block $manual './build deb' | bash -e
	clean
	boot controller
	create_account controller
	control <<<'ssh-keygen -q -t ed25519 -N "" -f ~/.ssh/id_ed25519'
	# Ansible's default adds compression, which only costs time between containers. The hosts share the CPUs, so sudo can be slow.
	control <<<'printf "[defaults]\ntimeout = 60\n[ssh_connection]\nssh_args = -o ControlMaster=auto -o ControlPersist=60s\n" >~/.ansible.cfg'
	copy_sources
	page getting-started/install.md "1. Build the packages"
	page getting-started/install.md "2. Write the inventory"
	control <<<"echo '$(rename <examples/ansible/inventory.yml)' >~/cluster/inventory.yml"
	boot_managed db1 db2 db3
}

# try_playbook runs the manual's command with further arguments, and sets output. The controller keeps all output.
try_playbook() {
	output=$(control <<<"set -o pipefail; $(block $manual site.yml | sed "s/site.yml/${PLAYBOOK:-site.yml}/") $(rename <<<"$*") 2>&1 | tee -a ~/output")
}

playbook() { try_playbook "$@" || die "the playbook has failed: $(tail -n 30 <<<"$output")"; }

# playbook_stops requires a failure with the message $1.
playbook_stops() {
	! try_playbook "${@:2}" || die "the playbook has succeeded, want: $1"
	grep -E '^(fatal|failed):' <<<"$output" | grep -qF "$1" || die "the playbook doesn't say '$1': $(tail -n 30 <<<"$output")"
	say "seen: the playbook stops with: $1"
}

want_no_change() { ! grep -q 'changed=[1-9]' <<<"$output" || die "the playbook has made changes: $(grep -B 3 ^changed <<<"$output")"; }

postmasters() { for host in db1 db2 db3; do postmaster $host; done; }
processes() {
	postmasters
	for host in db1 db2 db3; do on $host <<<'systemctl show -P MainPID etcd stolon-keeper stolon-sentinel stolon-proxy'; done
}

# start_writer inserts rows with the connection string in output, and records those that are acknowledged.
start_writer() {
	psql_command="PGPASSWORD=$(control <<<'cat ~/cluster/secrets/shop.password') /usr/lib/postgresql/$postgres_version/bin/psql -qAt"
	control <<<'cp ~/cluster/secrets/ca.crt ~/'
	psql_command+=" '$(grep -o 'postgresql://shop[^"]*' <<<"$output" | tail -n 1 | sed s,cluster/secrets/,,)'"
	control <<END
$psql_command -c 'create table written (n int primary key)'
for ((n = 1; ; n++)); do
	! $psql_command -c "insert into written values (\$n)" || echo \$n
	sleep 0.5
done >~/acknowledged 2>~/errors &
echo \$! >~/writer
END
}

stop_writer() { control <<<'kill $(cat ~/writer)'; }

acknowledged() { control <<<'wc -l <~/acknowledged'; }
acknowledged_above() { [ "$(acknowledged)" -gt "$1" ]; }

want_all_rows() {
	local rows lost
	rows=$(acknowledged)
	within 60 "the client still writes, after $rows rows" acknowledged_above "$rows"
	lost=$(control <<<"$psql_command -c \"select unnest(array[\$(paste -sd , ~/acknowledged)]) except select n from written\"")
	[ -z "$lost" ] || die "acknowledged rows are lost: $lost"
}

check_refused_initialisations() {
	playbook_stops "The role doesn't know stolon_databse" -e stolon_databse=shop
	playbook_stops "raise maxStandbysPerSender" "-e '{stolon_spec: {maxStandbysPerSender: 1}}'"
	on db3 <<<'cp /usr/lib/os-release /root/; sed -i s/13/12/ /usr/lib/os-release'
	playbook_stops "run different releases"
	on db3 <<<'mv /root/os-release /usr/lib/'
	playbook_stops "a cluster is created only if" --limit db1,db2
	on db3 <<<'ip address del 10.77.0.13/24 dev eth0'
	control <<<'rm ~/.ansible/cp/*'
	playbook_stops "a cluster is created only if"
	on db3 <<<'ip address add 10.77.0.13/24 dev eth0; mkdir -p /var/lib/stolon/postgres; echo 15 >/var/lib/stolon/postgres/PG_VERSION'
	playbook_stops "already have data" --limit db1,db2
	on db3 <<<'rm -r /var/lib/stolon'
	control <<<'[ ! -e ~/cluster/secrets ] && ! grep "changed=[1-9]" ~/output' || die "a refused installation has made changes"

	playbook --check
	[[ $output = *"would get"* ]] || die "--check has not reported the new machines"
	on db1 <<<'[ ! -e /etc/stolon ]' || die "--check has installed a machine"
}

check_installation() {
	extend_inventory '    stolon_extra_packages: [postgresql-17-cron]'
	playbook -vvv --diff
	start_writer
	healthy || die "the new cluster isn't healthy"
	[ "$(on db1 <<<'stolonctl spec' | grep -cE '"(usePgrewind|synchronousReplication)": true')" = 2 ] || die "the spec isn't that of the manual"
	check_credentials
	check_scripts
	page operations/runbook.md "Open psql"
}

check_runs_without_restart() {
	local before serial
	before=$(processes) serial=$(certificate)
	playbook
	want_no_change
	[[ $output = *"The password is in"* ]] || die "the playbook doesn't name the password's file"
	say "seen: a second run changes nothing"
	playbook --check -e stolon_pgbouncer=true -e stolon_monitoring=true "-e '{stolon_backup: {repo1-path: /mnt/backup}}'"

	playbook -e stolon_renew_days=366
	has_new_serial() { [ "$(certificate)" != "$serial" ]; }
	within 30 "PostgreSQL shows the new certificate" has_new_serial
	[ "$(processes)" = "$before" ] || die "a process was restarted"
	control <<<'! grep . ~/errors' || die "the client was interrupted"
}

check_stopped_keeper() {
	local standby
	standby=$(other "$(master db1)")
	on "$standby" <<<'systemctl stop stolon-keeper'
	playbook_stops "stolon-keeper was stopped on this machine"
	want_no_change
	playbook_stops "The cluster is not healthy" --limit "'!$standby'" -e stolon_timeout=3
	on "$standby" <<<'! systemctl -q is-active stolon-keeper && systemctl start stolon-keeper' || die "the playbook has started the keeper"
}

check_spec() {
	playbook --limit db1 --check "-e '{stolon_spec: {pgParameters: {archive_command: PASSWORD=hidden true}}}'"
	[[ $output = *pgParameters.archive_command* && $output != *PASSWORD=hidden* ]] || die "--check must name the field, and not its value: $(grep -A 9 'that would change' <<<"$output")"
	playbook_stops "unknown field" --limit db1 "-e '{stolon_spec: {pgParameter: {}}}'"
	! try_playbook --limit db1 -vvv "-e '{stolon_spec: {pgParameters: {work_mem: much, archive_command: PASSWORD=hidden true}}}'" ||
		die "the playbook accepts a value that PostgreSQL rejects"
	[[ $output = *"PostgreSQL rejects"* ]] || die "the playbook doesn't report the rejected value: $(tail -n 30 <<<"$output")"
	[[ $output != *PASSWORD=hidden* ]] || die "the playbook has printed a password of the spec"
	extend_inventory "$(block $manual stolon_spec:)"
	playbook --limit db2
	[ "$(sql db1 "select current_setting('work_mem'), current_setting('max_connections')")" = '16MB|300' ] || die "the spec isn't applied"
	want_all_rows
}

check_direct_clients() {
	local direct
	direct=$(sed -E "s|@[^/]*/|@$(address db1):5433,$(address db2):5433,$(address db3):5433/|; s|'\$|\&target_session_attrs=read-write'|" <<<"$psql_command")
	! control <<<"$direct -c 'select 1'" 2>/dev/null || die "PostgreSQL admits a client that bypasses the proxies"
	playbook_stops "Give stolon_direct_networks" -e stolon_direct_networks=10.77.0.0/24
	playbook --limit db1 "-e '{stolon_direct_networks: [$(address controller)/32]}'"
	[ "$(control <<<"$direct -c 'select inet_client_addr()'")" = "$(address controller)" ] || die "the direct client isn't served"
	[ "$(on db1 <<<'stolonctl status --format json-v2' | field directClients)" = protected ] || die "directClients isn't in force"
	playbook --limit db1 "-e '{stolon_spec: {directClients: false}}'"
	want_all_rows
}

check_own_settings() {
	local line uid
	line="hostssl all reports $(address controller)/32 scram-sha-256"
	playbook_stops "can't have its own fsync" --limit db1 "-e '{stolon_spec: {keepers: {db1: {pgParameters: {fsync: false}}}}}'"
	control <<<"mkdir -p ~/cluster/host_vars && echo 'stolon_keeper: {priority: 7, pgParameters: {work_mem: 7MB}}' >~/cluster/host_vars/db1.yml"
	playbook --limit db2 "-e '{stolon_extra_hba: [$line]}'"
	uid=$(on db1 <<<"stolonctl spec | jq -r '.keepers | keys[]'")
	[ "$uid" = db1 ] || die "the spec has settings for '$uid'"
	[ "$(on db1 <<<"stolon-psql -At -h $(address db1) -p 5433 -c 'show work_mem' </dev/null")" = 7MB ] || die "db1 lacks its own work_mem"
	[ "$(on db1 <<<"stolonctl spec | jq -r '.pgHBA[0]'")" = "$line" ] || die "pgHBA lacks stolon_extra_hba"
	control <<<"echo 'stolon_keeper: null' >~/cluster/host_vars/db1.yml"
	playbook_stops "below its stolon_keeper"
	control <<<"rm -r ~/cluster/host_vars"
	on db1 <<<"stolonctl update --patch 'keepers: null'"
	want_all_rows
}

check_update() {
	local before
	before=$(postmasters)
	updated() { for host in $hosts; do on "$host" <<<'/proc/$(systemctl show -P MainPID stolon-keeper)/exe --version'; done | grep -c v99; }
	VERSION=v99.0.0 ./build deb
	copy_sources

	on db2 <<<'echo STSENTINEL_LOG_LEVEL=invalid >>/etc/stolon/sentinel.env' # it fails at its next start
	playbook_stops "stolon-sentinel is not ready" -e stolon_timeout=20
	[ "$(updated)" = 2 ] || die "the update has not stopped at the second machine"
	on db2 <<<'sed -i /=invalid/d /etc/stolon/sentinel.env'
	playbook
	[ "$(updated)" = 3 ] || die "the update is incomplete"
	[ "$(postmasters)" = "$before" ] || die "the update has restarted PostgreSQL"
	want_all_rows
}

has_current_copy() {
	on "$1" <<'END'
members() { jq -c '[.cluster.status.master, (.dbs | keys)]' "$@"; }
[ "$(members /var/backups/stolon/clusterdata-*.json | tail -n 1)" = "$(stolonctl clusterdata read | members)" ]
END
}

check_losses() {
	control <<<'mv ~/cluster/secrets ~/lost'
	playbook_stops "is missing or differs"
	want_no_change
	control <<<'mv -T ~/lost ~/cluster/secrets'
	control <<<'cp -a ~/cluster/secrets ~/damaged; cp ~/damaged/{store-,}ca.key'
	playbook_stops "is not the key of" -e stolon_secrets_dir=/home/admin/damaged
	edit_inventory 's/0.11}/0.11, stolon_address: 10.77.0.111}/'
	playbook_stops "This member of etcd has the address" --limit db1
	[[ $output = *"can't listen on"* ]] || die "the playbook accepts an address that the machine doesn't have"
	want_no_change
	edit_inventory 's/, stolon_address: [0-9.]*//'
	playbook_stops "agree with that" -e stolon_postgresql_version=15
	playbook_stops "agree with that" -e stolon_cluster_name=other

	# Only cron can have copied the cluster data that has the new master.
	on db1 <<<'stolonctl switchover --yes && stolonctl wait' >/dev/null
	local host
	for host in $hosts; do
		within 130 "$host has copied the cluster data after a change of master" has_current_copy "$host"
	done
	on db1 <<<'etcdctl del --prefix stolon/' >/dev/null
	playbook_stops "Restore the cluster data"
	want_no_change
	operation "Restore the cluster data"
	want_all_rows
}

# check_new_machines adds a database machine and an application's proxy. machines.sh replaces and removes machines.
check_new_machines() {
	boot_managed db7 app1
	edit_inventory '/10.77.0.13/a\    db7: {ansible_host: 10.77.0.14}'
	page operations/runbook.md "Add a machine"
	hosts="$hosts db7" within 60 "four healthy instances" healthy
	sql db7 "select" >/dev/null
	on db7 <<<'test -e /usr/lib/postgresql/17/lib/pg_cron.so' || die "the new machine lacks the extension"

	add_application_machine
	playbook --limit app1
	on app1 <<END || die "the application can't use its own proxy"
apt-get install -y postgresql-client >/dev/null
${psql_command% *} 'host=localhost user=shop sslmode=verify-full sslrootcert=/etc/stolon/tls/ca.crt' -c 'insert into written values (0)'
END
	[ "$(on app1 <<<'cd /etc/stolon; shopt -s nullglob; echo *.password tls/*.key')" = "tls/stolon-monitor.key tls/stolon-proxy.key" ] ||
		die "the application's machine has other secrets than its own"
	want_all_rows

	on app1 <<<'systemctl disable --now stolon-proxy' # as in the failover to another site
	playbook_stops "stolon-proxy was stopped on this machine" --limit app1
	on app1 <<<'systemctl enable --now stolon-proxy'

	# It is the fifth, for which the default spec has no room.
	edit_inventory '/10.77.0.13/a\    app1: {ansible_host: 10.77.0.21}'
	page operations/runbook.md "Add a machine"
	within 30 "the proxy of an application's machine that became a database machine admits other machines" docker exec "$net-db1" pg_isready -h 10.77.0.21
}

check_secrecy() {
	local secrets host
	secrets=$(control <<<'cd ~/cluster/secrets; grep -hs . *.password ../s3-key-secret || true; sed -sn 3p *.key */*.key')
	! control <<<'cat ~/output' | grep -qF "$secrets" || die "the playbook has printed a secret"
	control <<<'! find ~/cluster/secrets -perm /077 | grep .' || die "other users of the controller can read secrets"
	for host in $hosts; do
		! on "$host" <<<'journalctl --no-pager' | grep -qF "$secrets" || die "the journal of $host has a secret"
	done
	say "seen: no secret is in the output or in a journal"
}

part_lint() {
	need ansible-lint
	(cd examples/ansible && LC_ALL=C.UTF-8 quiet ansible-lint --offline --strict --profile production site.yml patch.yml roles </dev/null)
}

part_ansible() {
	prepare_controller 13
	check_refused_initialisations
	check_installation
	check_runs_without_restart
	check_stopped_keeper
	check_spec
	check_direct_clients
	check_own_settings
	check_update
	check_losses
	check_new_machines
	check_secrecy
}

# offer_postgres17 gives a host an apt source with a package postgresql-17, which links to the programs of a later Debian.
offer_postgres17() {
	copy_postgres17 "$1"
	quiet on "$1" <<END
set -e
mkdir -p /srv/apt/package/{DEBIAN,usr/lib/postgresql/17} && cd /srv/apt
ln -s $newer package/usr/lib/postgresql/17/bin
printf '%s\n' 'Package: postgresql-17' 'Version: 17' 'Architecture: all' 'Maintainer: test' 'Description: test' >package/DEBIAN/control
dpkg-deb --build package
{ cat package/DEBIAN/control; stat --printf 'Filename: ./%n\nSize: %s\nSHA256: ' package.deb; sha256sum package.deb | cut -c 1-64; } >Packages
echo 'deb [trusted=yes] file:/srv/apt ./' >/etc/apt/sources.list.d/17.list
END
}

# part_store uses an etcd on the controller, which has one port with TLS and one without.
part_store() {
	local host urls=https://10.77.0.31:2379,http://10.77.0.31:2479 etcdctl="bin/etcdctl --endpoints 10.77.0.31:2479"
	prepare_controller 12
	quiet control <<END
files=\$PWD/examples/ansible/roles/stolon/files
mkdir ~/cluster/etcd && cd ~/cluster/etcd
\$files/create-secret store-ca.key && \$files/create-secret store-ca.crt
\$files/sign store-ca 1 . IP:10.77.0.31 etcd stolonctl stolon-{keeper,sentinel,proxy,monitor}
sudo systemd-run --same-dir ~/stolon/bin/etcd --data-dir /tmp/etcd --listen-client-urls $urls --advertise-client-urls $urls \
	--client-cert-auth --trusted-ca-file store-ca.crt --cert-file etcd.crt --key-file etcd.key
END
	for host in $hosts; do offer_postgres17 "$host"; done
	edit_inventory '/^stolon_etcd/,+1d'
	extend_inventory "$(block $manual stolon_store_endpoints: | sed "s|https.*|${urls%,*}|")"
	extend_inventory '    stolon_postgresql_version: 17'
	playbook
	start_writer
	[[ $(sql db1 'show server_version') = 17.* ]] || die "PostgreSQL has another version than 17"

	control <<<'cp -a ~/cluster/etcd ~/other; cp ~/cluster/secrets/ca.crt ~/other/store-ca.crt'
	playbook_stops "Check etcd at" -e stolon_store_tls_dir=/home/admin/other
	want_no_change

	# Other machines, from another inventory, must not take the cluster over.
	boot_managed db7 app1
	control <<<'mv ~/cluster ~/first; mkdir ~/cluster; cp ~/first/inventory.yml ~/cluster/'
	edit_inventory "/0.13}/d; s/0.11}/0.14}/; s/0.12}/0.21}/; /_version/d; /_tls_dir/d; s|https.*|${urls#*,}|"
	playbook_stops "choose another stolon_cluster_name"
	control <<<'[ ! -e ~/cluster/secrets ]' || die "the playbook has made secrets for an existing cluster"
	playbook -e stolon_cluster_name=second
	control <<<'mv ~/cluster ~/second; mv ~/first ~/cluster'

	# Changed settings restart the services, one machine at a time.
	playbook -e "stolon_store_endpoints=${urls#*,}" -e stolon_store_tls_dir=
	on db3 <<<'grep -qa :2479 /proc/$(systemctl show -P MainPID stolon-keeper)/environ' || die "a keeper runs with its old settings"
	control <<<"$etcdctl auth status | grep -qx 'AuthRevision: 1'" || die "the playbook has changed etcd's users"
	want_all_rows
}

part_hosts() {
	export KEEP=yes
	prepare_controller 13
	boot_managed db7 app1
	say "the inventory has 10.77.0.11 to .13; .14 and .21 are spare. To enter the controller:"
	say "docker exec -it -w /home/admin/stolon -e LANG=C.UTF-8 $net-controller runuser -u admin -- bash"
}
