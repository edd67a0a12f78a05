set -eu
stolonctl upgrade --to "$version" --writes wait --yes \
	--set "archive_command=pgbackrest --config=$config --stanza=$new_stanza archive-push %p"
