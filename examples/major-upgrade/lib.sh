# What the scripts of this directory share. They source it.
# shellcheck shell=bash

# Otherwise functions of a database's owner could run with the superuser's privileges.
export PGOPTIONS='-c search_path=pg_catalog -c role=none'

# conninfo SERVER DATABASE prints the connection string SERVER with the name of a database.
conninfo() {
	local name=${2//\\/\\\\}
	echo "$1 dbname='${name//\'/\\\'}'"
}

# sql CONNINFO [PSQL_FLAG...] runs the statements of standard input, and stops at the first error.
sql() { psql -XAtq -v ON_ERROR_STOP=1 "${@:2}" --dbname "$1"; }
