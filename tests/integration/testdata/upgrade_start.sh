set -eu
stolonctl upgrade --to "$version" --writes wait --yes \
	--set "archive_command=flock $repo/$new_stanza.lock pgbackrest --config=$config --stanza=$new_stanza archive-push %p"
