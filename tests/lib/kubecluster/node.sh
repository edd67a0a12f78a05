#!/usr/bin/env bash
# Runs a Kubernetes node inside a container; see node.go. The arguments are the flags of kube-proxy.
# It prints one line when it is ready for its network. Then the first line on standard input starts the
# kubelet, and the end of the input ends the node.
set -eu
PATH=/opt/kubernetes:/usr/sbin:/usr/bin

mount --make-rshared /
for hierarchy in $(findmnt --noheadings --list --types cgroup,cgroup2 --output TARGET); do
	mount -o remount,bind,rw "$hierarchy"
done
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
	# With cgroup v2, a cgroup that delegates controllers must have no processes of its own.
	mkdir /sys/fs/cgroup/node
	echo $$ >/sys/fs/cgroup/node/cgroup.procs
	sed 's/[^ ]\+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
fi

# Only the sysctls of the node's network namespace are writable. The kubelet insists on certain values
# of others, which belong to the host, so it is shown files with these values.
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
	kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
	file=$(mktemp -p /run)
	echo "${setting#*=}" >"$file"
	mount --bind "$file" "/proc/sys/${setting%=*}"
done
echo 1 >/proc/sys/net/ipv4/ip_forward

mkdir -p /run/cni
cat >/run/cni/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{
  "type": "ptp",
  "ipam": {"type": "host-local", "subnet": "$POD_CIDR", "routes": [{"dst": "0.0.0.0/0"}]}
}]}
END

cat >/run/containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "$SANDBOX_IMAGE"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "/run/cni"}
[plugins."io.containerd.internal.v1.opt"]
path = "/var/lib/containerd/opt"
END

cat >/run/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
protectKernelDefaults: true
clusterDNS: [$DNS_ADDRESS]
clusterDomain: cluster.local
resolvConf: ""
# The disk is the host's, and images can't be pulled again.
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
localStorageCapacityIsolation: false
# Tests kill a container repeatedly, and each time should be like the first.
crashLoopBackOff: {maxContainerRestartPeriod: 1s}
END

containerd --config /run/containerd.toml >/var/log/containerd.log 2>&1 &
echo "waiting for the network"
read -r || exit 0
kubelet --config /run/kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "$NODE_ADDRESS" >/var/log/kubelet.log 2>&1 &
kube-proxy "$@" >/var/log/kube-proxy.log 2>&1 &
cat >/dev/null
