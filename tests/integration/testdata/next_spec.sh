set -a && . /etc/stolon/cluster.env && set +a
/usr/share/stolon/etcd-roles stolon/cluster/next
stolonctl spec | jq '.initMode = "new" | .newConfig = {locale: "C.UTF-8", encoding: "UTF8", dataChecksums: true}
  | del(.existingConfig, .pitrConfig, .resyncConfig, .additionalMasterReplicationSlots)
  | .pgParameters |= with_entries(select(.key | test("^(archive_|restore_command$)"; "i") | not))' >/root/next.json
stolonctl --cluster-name next init --yes --if-not-exists --file /root/next.json
