# The part that tests examples/etcd/roles. Sourced by ./run.
# shellcheck shell=bash
# shellcheck disable=SC2154 # hosts.sh sets net

part_roles() {
	use_debian 13
	clean
	boot db1
	docker cp "$ETCD_BIN" "$net-db1:/usr/local/bin/etcd" >/dev/null
	docker cp .test/bin/etcdctl "$net-db1:/usr/local/bin/etcdctl" >/dev/null
	docker cp examples/etcd "$net-db1:/root/" >/dev/null
	quiet on db1 <<'END'
set -eu
cd /root/etcd
./certificates /root/tls
fail() { echo "$*" >&2; exit 1; }
port=3000
new_etcd() { # SCHEME FLAG...
	port=$((port + 2))
	export ETCDCTL_ENDPOINTS=$1://127.0.0.1:$port
	systemd-run -q etcd --data-dir /tmp/$port --listen-peer-urls http://127.0.0.1:$((port + 1)) \
		--listen-client-urls $ETCDCTL_ENDPOINTS --advertise-client-urls $ETCDCTL_ENDPOINTS "${@:2}"
}
is_open() { etcdctl put /service/other 1 && etcdctl auth status | grep 'Status: false'; }
refused() {
	! ./roles --enable-auth stolon/cluster/main 2>/tmp/error || fail "$1: the script has succeeded"
	grep 'root could not log in' /tmp/error || fail "$1: $(cat /tmp/error)"
	is_open || fail "$1: other clients are locked out"
	! etcdctl user get stolon-rescue 2>&1 || fail "$1: the temporary user remains"
}
enabled() {
	for flag in --enable-auth --enable-auth ''; do
		./roles $flag stolon/cluster/main
		etcdctl auth status | grep 'Status: true' || fail "$1: authentication is disabled"
	done
	! etcdctl user get stolon-rescue 2>&1 || fail "$1: the temporary user remains"
}

new_etcd http
./roles stolon/cluster/main 2>&1
is_open || fail "authentication was enabled without a request"
refused "no TLS"
etcdctl user add root:right
ETCDCTL_USER=root:wrong refused "a wrong password"
ETCDCTL_USER=root:right enabled "a password"

tls="--cert-file /root/tls/etcd.pem --key-file /root/tls/etcd.pem"
export ETCDCTL_CACERT=/root/tls/ca.crt ETCDCTL_CERT=/root/tls/root.pem ETCDCTL_KEY=/root/tls/root.pem
new_etcd https $tls
refused "no --client-cert-auth"
new_etcd https $tls --client-cert-auth --trusted-ca-file /root/tls/ca.crt
ETCDCTL_CERT=/root/tls/stolonctl.pem ETCDCTL_KEY=/root/tls/stolonctl.pem refused "another user's certificate"
enabled "a certificate"
etcdctl auth disable
END

	# As in examples/swarm.
	local etcdctl=("$net-db1" etcdctl --endpoints https://127.0.0.1:3006 --cacert /root/tls/ca.crt --cert /root/tls/root.pem --key /root/tls/root.pem) flag
	for flag in -i -eETCDCTL_USER; do
		examples/etcd/roles --enable-auth stolon/cluster/main docker exec $flag "${etcdctl[@]}" 2>&1 </dev/null | grep 'Nothing was changed' ||
			die "the script has accepted a command with which it can't disable authentication"
	done
	quiet examples/etcd/roles --enable-auth stolon/cluster/main docker exec -i -e ETCDCTL_USER "${etcdctl[@]}" </dev/null
}
