set -eu
spec=$(stolonctl --cluster-name "$production" spec)
jq --slurpfile old <(echo "$spec") '($old[0] | del(.existingConfig, .resyncConfig, .role, .standbyConfig)
  | .pgParameters |= (. // {} | with_entries(select(.key | test("^archive_"; "i") | not)))
  | .pgParameters.archive_mode = "off"
) + .' <<JSON | stolonctl init --yes --file -
{
  "initMode": "pitr",
  "pitrConfig": {
    "dataRestoreCommand": "pgbackrest --config=$config --stanza=$stanza --pg1-path=%d --type=time '--target=$time' restore",
    "archiveRecoverySettings": {
      "restoreCommand": "pgbackrest --config=$config --stanza=$stanza --pg1-path=$trial/postgres archive-get %f %p"
    },
    "recoveryTargetSettings": { "recoveryTargetTime": "$time" }
  }
}
JSON
