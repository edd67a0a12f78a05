# shellcheck shell=sh disable=SC1091
# Exports the settings that identify the cluster. stolonctl ignores the file if a flag names a cluster, so
# "stolonctl --cluster-name other" finds the same store only through these variables.
if [ -r /etc/stolon/cluster.env ]; then
	set -a
	. /etc/stolon/cluster.env
	set +a
fi
