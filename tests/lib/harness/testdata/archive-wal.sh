#!/bin/sh
# archive-wal PATH DESTINATION stores a WAL file, and never replaces another one.
set -eu
if [ ! -e "$2" ]; then
	tmp=$(mktemp "$2.XXXXXX")
	trap 'rm -f "$tmp"' EXIT
	cp "$1" "$tmp"
	sync "$tmp"
	ln "$tmp" "$2" || true # another host may have stored it meanwhile
fi
cmp "$1" "$2"
sync "$(dirname "$2")"
