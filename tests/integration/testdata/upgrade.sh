set -eu
cd "$keeper"
# 1. An empty cluster of the new version, with the encoding, locale and checksums of the old one.
# From 18 on, initdb enables checksums by default.
checksums=--data-checksums
if LC_ALL=C "$old/pg_controldata" postgres | grep -q 'checksum version: *0$'; then
	checksums=$("$new/initdb" --help | grep -o -e --no-data-checksums || true)
fi
"$old/postgres" --single -D postgres template1 >/dev/null <<SQL
copy (select pg_encoding_to_char(encoding), datcollate, datctype from pg_database where datname = 'template0') to '$PWD/locale'
SQL
IFS=$'\t' read -r encoding collate ctype <locale
rm locale
"$new/initdb" --pgdata upgraded --username "$su" --auth trust $checksums \
	--encoding "$encoding" --lc-collate "$collate" --lc-ctype "$ctype" >/dev/null
# 2. Upgrade. Both servers run briefly, and only this user can connect.
echo "local all all trust" >postgres/pg_hba.conf
"$new/pg_upgrade" --link --username "$su" --socketdir "$sockets" \
	--old-bindir "$old" --old-datadir postgres --new-bindir "$new" --new-datadir upgraded
# 3. Move the upgraded data to where the keeper expects it.
mv postgres before-upgrade
mv upgraded postgres
