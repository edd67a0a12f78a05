set -eu
stolonctl update --patch --file - <<JSON
{
  "automaticPgRestart": true,
  "pgParameters": {
    "archive_mode": "always",
    "archive_command": "pgbackrest --config=$config --stanza=$stanza archive-push %p"
  }
}
JSON
