# shellcheck shell=sh disable=SC1091
# Exports the settings that identify the cluster, so that "stolonctl status" works in a login shell.
if [ -r /etc/stolon/cluster.env ]; then
	set -a
	. /etc/stolon/cluster.env
	set +a
fi
