set -eu
stolonctl update --patch --file - <<JSON
{
  "pgParameters": {
    "archive_mode": "always",
    "archive_timeout": "1min",
    "archive_command": "flock $repo/$stanza.lock pgbackrest --config=$config --stanza=$stanza archive-push %p"
  }
}
JSON
stolonctl restart --pending --yes
