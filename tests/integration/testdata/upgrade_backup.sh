set -eu
sed -i "s/--stanza=[^ ]*/--stanza=$new_stanza/" ~/pgbackrest-on-master
~/pgbackrest-on-master stanza-create
~/pgbackrest-on-master check
~/pgbackrest-on-master backup --type=full
