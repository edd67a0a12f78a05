set -eu
stolonctl update --patch --file - <<JSON
{
  "automaticPgRestart": true,
  "pgParameters": {
    "archive_mode": "always",
    "archive_command": "flock $repo/$stanza.lock pgbackrest --config=$config --stanza=$stanza archive-push %p"
  }
}
JSON
