set -eu
stolonctl update --patch --file - <<YAML
resyncConfig:
  dataRestoreCommand: pgbackrest --config=$config --stanza=$stanza --pg1-path=%d --delta --type=none restore
  restoreCommand: pgbackrest --config=$config --stanza=$stanza --pg1-path="\$PWD" archive-get %f %p
YAML
