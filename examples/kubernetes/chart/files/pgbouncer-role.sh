#!/bin/bash
# pgbouncer-role.sh PASSWORD_FILE creates the role with which pgbouncer.sh looks up verifiers, and the function that it
# calls. libpq's variables must lead to the master's database postgres, as the superuser. It can be repeated.
set -euo pipefail
# shellcheck source=/dev/null
. "${0%/*}/sql.sh"

sql <<'SQL'
set client_min_messages = warning;
begin;
select 'create role stolon_pgbouncer login' where to_regrole('stolon_pgbouncer') is null \gexec
grant connect on database postgres to stolon_pgbouncer;

-- Another role may have created a schema of this name, and could then replace the function.
drop schema if exists stolon_pgbouncer cascade;
create schema stolon_pgbouncer;

create function stolon_pgbouncer.verifiers(out role name, out verifier text) returns setof record
language sql security definer set search_path = pg_catalog, pg_temp as $$
  select r.rolname, r.rolpassword from pg_authid r
  where r.rolcanlogin and coalesce(r.rolvaliduntil > now(), true)
    -- An MD5 hash is sufficient for a login, and PgBouncer can't use it for SCRAM.
    and r.rolpassword like 'SCRAM-SHA-256$%'
    and r.rolname <> 'stolon_pgbouncer'
    -- Omit the roles that can become a superuser or read the server's files, and their members.
    and not exists (
      select from pg_authid privileged
      where (privileged.rolsuper or privileged.rolreplication
          or privileged.rolcreaterole and current_setting('server_version_num')::int < 160000
          or privileged.rolname in ('pg_read_server_files', 'pg_write_server_files', 'pg_execute_server_program'))
        and pg_has_role(r.oid, privileged.oid, 'member'))
$$;
revoke all on function stolon_pgbouncer.verifiers from public;
grant usage on schema stolon_pgbouncer to stolon_pgbouncer;
grant execute on function stolon_pgbouncer.verifiers to stolon_pgbouncer;
commit;
SQL
set_password stolon_pgbouncer "$1"
echo "role stolon_pgbouncer is ready"
