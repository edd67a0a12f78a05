-- The owner of a database puts objects in front of the system's. Each raises an error that names the session's user.
set search_path = pg_catalog;

create function public.trap() returns bool language plpgsql as $$
begin
	raise 'code of the owner has run as %', session_user;
end $$;

do $$
declare
	body constant text := 'language plpgsql as ''begin perform public.trap(); end''';
	types constant regtype[] := '{name, text, int4, int8, oid, timestamptz}';
	object record;
begin
	for object in
		select proname, oidvectortypes(proargtypes) as arguments, prorettype::regtype as result from pg_proc
		where pronamespace = 'pg_catalog'::regnamespace and prokind = 'f'
			and proname ~ '^(pg_|current_|to_reg|(now|replace|set_config)$)'
		-- These match better than the system's, so they are chosen with the default search_path too.
		union values ('format'::name, 'text, text', 'text'::regtype), ('format', 'text, name', 'text'),
			('pg_read_file', 'text, integer, integer, boolean', 'text')
	loop
		continue when object.arguments || object.result ~ 'internal|cstring|any|pg_|trigger|handler|reg|aclitem';
		execute format('create function public.%I(%s) returns %s %s', object.proname, object.arguments, object.result, body);
	end loop;

	for object in
		select oprname, oprleft::regtype as a, oprright::regtype as b, 'operator_' || oid as function from pg_operator
		where oprresult = 'bool'::regtype and oprleft = any (types) and oprright = any (types)
	loop
		execute format('create function public.%I(%s, %s) returns bool %s', object.function, object.a, object.b, body);
		execute format('create operator public.%s (leftarg = %s, rightarg = %s, function = public.%I)',
			object.oprname, object.a, object.b, object.function);
	end loop;

	for object in select relname from pg_class where relnamespace = 'pg_catalog'::regnamespace and relkind in ('r', 'v') loop
		execute format('create view public.%I as select where public.trap()', object.relname);
	end loop;
end $$;

-- A cast to this name runs the constraint.
create domain public.text as pg_catalog.text check (public.trap());

-- The lookup of PgBouncer's verifiers uses this name.
create schema stolon_pgbouncer;
create function stolon_pgbouncer.verifiers() returns bool language sql as 'select public.trap()';

do $$
declare
	setting text;
begin
	foreach setting in array array['search_path = public, pg_catalog', 'role = owner', 'password_encryption = md5',
		'default_transaction_read_only = on']
	loop
		execute 'alter database ' || quote_ident(current_database()) || ' set ' || setting;
	end loop;
end $$;
