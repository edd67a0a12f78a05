# shellcheck shell=bash
# Every script that opens a session sources this file. libpq's variables name the server, the role and the TLS mode.

# These settings override those of ALTER DATABASE. With another search_path, a role that may create a function or an
# operator could have it run with the privileges of the session. With the other settings it could make a script fail.
export PGOPTIONS="-c search_path=pg_catalog -c role=none -c password_encryption=scram-sha-256 -c DateStyle=ISO \
-c default_transaction_read_only=off -c statement_timeout=0 -c lock_timeout=0 -c local_preload_libraries="

# An impostor must not get the password by asking for a weaker method. A libpq before 16 ignores PGREQUIREAUTH, but
# channel binding has the same effect, and also prevents a relay of the login (doc/operations/ssl.md#impostors).
export PGREQUIREAUTH=scram-sha-256
if [[ ${PGSSLMODE:-} =~ ^(require|verify-) && ${PGHOST:-} != /* ]]; then # a socket has no TLS
  export PGCHANNELBINDING=require
fi

sql() { psql --no-psqlrc --no-password --quiet --tuples-only --no-align --set ON_ERROR_STOP=1 "$@"; }

# set_password ROLE FILE sends only the verifier, so no log gets the password.
set_password() {
  local password
  password=$(<"$2")
  printf '%s\n' "$password" "$password" | sql --command "\\password \"$1\"" 2>&1 | sed '/^Enter /d'
}
