package client

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/lib/pq"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// collationsQuery returns cluster.Environment.Collations. All collations of a library have its version, except C and
// its variants. The format's argument is a query for the collations of the databases, which need not be in
// pg_collation. A library without versions, such as musl, differs from each one that has them. libc is omitted only
// while the catalogs have no collation of it.
const collationsQuery = `
	select json_strip_nulls(json_build_object(
		'ICU', (select coalesce(min(pg_collation_actual_version(oid)), ` + noVersion + `) from pg_collation
			where collname = 'und-x-icu'),
		'libc', coalesce((select coalesce(pg_collation_actual_version(oid), ` + noVersion + `) from pg_collation
			where collprovider = 'c' and collcollate !~* ` + byteOrder + ` limit 1), %s)))`

const noVersion = "'without a version'"

// byteOrder matches the names of the locales that sort by code points with every version of libc.
const byteOrder = `'^(C|POSIX)($|[.])'`

// databaseCollationQuery is the argument of collationsQuery from the major version databaseCollationVersions on.
const (
	databaseCollationQuery = `
		(select coalesce(pg_database_collation_actual_version(oid), ` + noVersion + `) from pg_database
			where datlocprovider = 'c' and datcollate !~* ` + byteOrder + ` limit 1)`
	databaseCollationVersions = 15
)

// databasesQuery returns the fields of postgresql.Database. datlocprovider exists since PostgreSQL 15.
const databasesQuery = `
	select ` + loginName + `,
		case coalesce(to_jsonb(d) ->> 'datlocprovider', 'c')
			when 'i' then 'ICU'
			when 'c' then case when datcollate !~* ` + byteOrder + ` then 'libc' else '' end
			else '' end,
		datallowconn and not datistemplate and datconnlimit <> -2, datconnlimit >= 0
	from pg_database d order by oid`

// roleSettingsQuery returns the tests of the settings of roles and databases. PostgreSQL only warns at a login if it
// rejects such a value (ProcessGUCArray in guc.c). The libraries of a database are tested by the login at it. They come
// last, because a library may change how the session works.
const roleSettingsQuery = `
	with settings as (
		select setrole, lower(split_part(s, '=', 1)) as name, substr(s, strpos(s, '=') + 1) as value
		from pg_db_role_setting, unnest(setconfig) as s)
	select 'parameter', name || ' = ' || value, format('select set_config(%L, %L, true)', name, value)
	from settings where name = any($1)
	union
	select 'library', library, format('load %L',
		case when name ^@ 'local' and strpos(library, '/') = 0 then '$libdir/plugins/' else '' end || library)
	from settings, unnest(string_to_array(value, ',')) as item, btrim(item, ' "') as library
	where name in ('session_preload_libraries', 'local_preload_libraries') and setrole <> 0 and library <> ''
	order by 1 desc`

// usedCollationsQuery returns the library, the name and a test of each collation that a database uses. Indexes have
// columns too. pg_depend adds constraints, types and partition keys, but omits the built-in collation "unicode".
const usedCollationsQuery = `
	select case collprovider when 'i' then 'ICU' else 'libc' end, collname,
		format('select ''a'' < ''b'' collate %s', oid::regcollation)
	from pg_collation
	where (collprovider = 'i' or (collprovider = 'c' and collcollate !~* ` + byteOrder + `)) and oid in (
		select attcollation from pg_attribute where not attisdropped
		union select refobjid from pg_depend where refclassid = 'pg_collation'::regclass and deptype = 'n')`

// extensionsQuery returns what each of a database's extensions lacks, or "". That is its control file, or a library
// that is in none of the places in which the server would look for it (expand_dynamic_library_name in dfmgr.c). It
// loads no library.
const extensionsQuery = `
	select extname, coalesce(
		(select 'the control file is missing' where extname not in (select name from pg_available_extensions)),
		(select format('the library %s is missing', min(probin)) from (
			select distinct probin from pg_depend d join pg_proc p on p.oid = d.objid
			where d.classid = 'pg_proc'::regclass and d.refclassid = 'pg_extension'::regclass and d.refobjid = e.oid
				and d.deptype = 'e' and probin <> '') as libraries
		where not exists (
			select from pg_config, unnest(string_to_array(current_setting('dynamic_library_path') || ':', ':')) as dir,
				unnest(array[probin, dir || '/' || replace(probin, '$libdir/', '')]) as path,
				unnest(array['', '.so']) as suffix
			where name = 'PKGLIBDIR' and not (pg_stat_file(replace(path, '$libdir', setting) || suffix, true)).isdir)
		having count(*) > 0),
		'')
	from pg_extension e`

// firstQuery reads a table, because a library such as TimescaleDB's loads further ones only then.
const firstQuery = "select from pg_class limit 1"

// shortLockTimeout ends a check that waits for a catalog, before DROP DATABASE would give up waiting for its session
// (CountOtherDBBackends in procarray.c).
const shortLockTimeout = "set lock_timeout = '1s'"

// CheckServer tests what concerns all databases. An error means that nothing is known.
func (c *Client) CheckServer(ctx context.Context) (postgresql.ServerCheck, error) {
	var check postgresql.ServerCheck
	major, _, err := c.local.programs.Version(ctx)
	if err != nil {
		return check, fmt.Errorf("check the server: %w", err)
	}
	ofDatabases := "null"
	if major >= databaseCollationVersions {
		ofDatabases = databaseCollationQuery
	}

	err = c.runCheck(ctx, c.local.forSamples(), func(ctx context.Context, conn *sql.Conn) (err error) {
		var collations []byte
		if err := selectValue(&collations, fmt.Sprintf(collationsQuery, ofDatabases))(ctx, conn); err != nil {
			return err
		}
		if err := json.Unmarshal(collations, &check.Collations); err != nil {
			return err
		}
		check.Databases, err = queryRows(ctx, conn, databasesQuery, func(rows *sql.Rows) (d postgresql.Database, err error) {
			err = rows.Scan(&d.Name, &d.Library, &d.ServesClients, &d.HasLimit)
			return d, err
		})
		if err != nil {
			return err
		}
		check.Findings, err = testRoleSettings(ctx, conn)
		return err
	})
	if err != nil {
		return check, fmt.Errorf("check the server: %w", err)
	}

	logins, err := findingOf(cluster.SubjectLogins, "", c.testLogin(ctx, execute(firstQuery)))
	if err != nil {
		return check, fmt.Errorf("test a login: %w", err)
	}
	check.Findings = append(check.Findings, logins)
	return check, nil
}

func testRoleSettings(ctx context.Context, conn *sql.Conn) ([]cluster.Finding, error) {
	tests, err := queryRows(ctx, conn, roleSettingsQuery, scanThree, pq.Array(cluster.ResultParameters()))
	if err != nil {
		return nil, err
	}

	var findings []cluster.Finding
	for _, test := range tests {
		kind, name, statement := cluster.SubjectKind(test[0]), test[1], test[2]
		finding, err := findingOf(kind, name, execute(statement)(ctx, conn))
		if err != nil {
			return nil, err
		}
		findings = append(findings, finding)
	}
	return findings, nil
}

// CheckDatabase opens a database, and tests its collations and extensions. If asClient is set, the session loads the
// libraries that a client's would. An error means that nothing is known.
func (c *Client) CheckDatabase(ctx context.Context, name string, asClient bool) (postgresql.DatabaseCheck, error) {
	local := c.local.forSamples().in(name)
	local.testLogin = asClient

	var check postgresql.DatabaseCheck
	var isOpen bool
	err := c.runCheck(ctx, local, func(ctx context.Context, conn *sql.Conn) (err error) {
		if err := execute(shortLockTimeout+"; "+firstQuery)(ctx, conn); err != nil {
			return err
		}
		isOpen = true
		check, err = inspectDatabase(ctx, conn)
		return err
	})
	if isOpen && err != nil { // clients don't run these queries
		return check, fmt.Errorf("inspect database %q: %w", name, err)
	}

	opened, err := findingOf(cluster.SubjectDatabase, "", err)
	if err != nil {
		return check, fmt.Errorf("open database %q: %w", name, err)
	}
	check.Findings = append(check.Findings, opened)
	return check, nil
}

func inspectDatabase(ctx context.Context, conn *sql.Conn) (check postgresql.DatabaseCheck, err error) {
	collations, err := queryRows(ctx, conn, usedCollationsQuery, scanThree)
	if err != nil {
		return check, err
	}
	for _, collation := range collations {
		library, name, test := collation[0], collation[1], collation[2]
		finding, err := findingOf(cluster.SubjectLocale, name, execute(test)(ctx, conn))
		if err != nil {
			return check, err
		}
		check.Libraries = append(check.Libraries, library)
		check.Findings = append(check.Findings, finding)
	}

	extensions, err := queryMap(ctx, conn, extensionsQuery)
	for name, lack := range extensions {
		subject := cluster.Subject{Kind: cluster.SubjectExtension, Name: name}
		check.Findings = append(check.Findings, cluster.Finding{Subject: subject, Works: lack == "", Error: lack})
	}
	return check, err
}

func scanThree(rows *sql.Rows) (values [3]string, err error) {
	err = rows.Scan(&values[0], &values[1], &values[2])
	return values, err
}

// findingOf returns the finding of a test that has ended with err. It returns err instead if that says nothing about
// the machine.
func findingOf(kind cluster.SubjectKind, name string, err error) (cluster.Finding, error) {
	finding := cluster.Finding{Kind: kind, Name: name, Works: err == nil}
	reply, isReply := errors.AsType[*pq.Error](err)
	if !isReply || isTransient(reply) {
		return finding, err
	}
	finding.Error = reply.Message
	return finding, nil
}

// isTransient reports whether an error is due to the load, the replay, another session, or pg_hba.conf.
func isTransient(reply *pq.Error) bool {
	classes := []string{
		"08", // connection exception
		"28", // invalid authorization
		"3D", // the database doesn't exist
		"40", // transaction rollback, which includes conflicts with recovery
		"53", // insufficient resources
		"55", // object not in prerequisite state, which includes lock timeouts
		"57", // operator intervention
	}
	return slices.Contains(classes, string(reply.Code.Class())) && !lacksDatabaseFiles(reply)
}
