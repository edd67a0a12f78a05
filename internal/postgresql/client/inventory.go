package client

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// loginName is the name of a database as bytes, which a login needs. As text it would be converted to UTF-8.
const (
	loginName        = `replace(datname, E'\\', E'\\\\')::bytea`
	selectLoginNames = "select " + loginName + " from pg_database"
)

// unloggedDatabasesQuery lists the databases that have unlogged relations, with their unloggedContent: none on a
// standby. It leaves out those whose removal was interrupted (datconnlimit -2, DATCONNLIMIT_INVALID_DB in
// pg_database.h).
//
// It needs no connection to a database, which takes long and which the database may not even allow. Each unlogged
// relation has an initialization fork. That of a table is empty, and the table has no rows if its main fork is empty
// too. That of a sequence is a page that ends with SEQ_MAGIC (sequence.c). The others are those of indexes.
const unloggedDatabasesQuery = `
	with tablespaces (path) as (
		select 'base' union all
		select format('pg_tblspc/%s/%s', link, version)
		from pg_ls_dir('pg_tblspc') link, pg_ls_dir('pg_tblspc/' || link, true, false) version
		where link ~ '^[0-9]+$' and version like 'PG\_%'),
	forks as materialized (
		select datname, dir || file as path
		from pg_database d, tablespaces, format('%s/%s/', path, d.oid) dir, pg_ls_dir(dir, true, false) file
		where not pg_is_in_recovery() and datconnlimit <> -2 and file like '%\_init')
	select ` + loginName + `, max(case
		when init.size = 0 and (pg_stat_file(left(path, -length('_init')), true)).size > 0 then 2
		when init.size = 0 then 0
		when encode(pg_read_binary_file(path, init.size - 8, 4, true), 'hex') in ('17170000', '00001717') then 1
		else 0 end)
	from forks, pg_stat_file(path, true) init
	group by datname
	order by 2 desc, datname`

// unloggedContent is the most that the files of a database's unlogged relations may have. The values are those of
// unloggedDatabasesQuery.
type unloggedContent int

const (
	emptyTables unloggedContent = iota
	sequences
	tableRows
)

// sequenceSearchTimeout limits the search in the databases that have unlogged sequences but no unlogged rows. Their
// loss is only announced, and most belong to an unlogged table.
const sequenceSearchTimeout = 500 * time.Millisecond

// An unloggedDatabase is a row of unloggedDatabasesQuery.
type unloggedDatabase struct {
	name    string
	content unloggedContent
}

// unloggedRelationsQuery lists a database's unlogged tables, and its unlogged sequences that don't belong to such a
// table. It takes no lock on them.
const unloggedRelationsQuery = `
	select format('%I.%I.%I', current_database(), n.nspname, c.relname), c.relkind = 'S',
		coalesce((pg_stat_file(pg_relation_filepath(c.oid), true)).size, 0)
	from pg_class c join pg_namespace n on n.oid = c.relnamespace
	where c.relpersistence = 'u' and (c.relkind = 'r' or c.relkind = 'S' and not exists (
		select from pg_depend d join pg_class owner on owner.oid = d.refobjid
		where d.classid = 'pg_class'::regclass and d.objid = c.oid
			and d.refclassid = 'pg_class'::regclass and owner.relpersistence = 'u'))
	order by 1`

// An unloggedRelation is a row of unloggedRelationsQuery.
type unloggedRelation struct {
	name       string // qualified with the database, and quoted
	isSequence bool
	size       int64 // of its first file, in bytes
}

// Inventory lists the objects that are not replicated, with at most maxNames names of each kind of unlogged relation.
// It connects to each database that may have unlogged rows or sequences. If that fails or ctx ends, it returns what it
// has found, and the reason in Incomplete unless it has missed only sequences. EmptyUnlogged is not complete.
func (c *Client) Inventory(ctx context.Context, maxNames int) cluster.Inventory {
	slots, err := c.Slots(ctx)
	if err != nil {
		return cluster.Inventory{Incomplete: err.Error()}
	}
	inv := cluster.Inventory{
		LogicalSlots:  postgresql.ValidLogicalSlots(slots),
		SyncedSlots:   postgresql.SyncedSlots(slots),
		SlotPositions: map[string]wal.LSN{},
	}
	for _, s := range slots {
		if _, ourName := conf.DBUID(s.Name); !ourName || s.Logical {
			inv.Slots = append(inv.Slots, s.Name)
		} else {
			inv.SlotPositions[s.Name] = s.Position
		}
	}

	c.addUnlogged(ctx, &inv, maxNames, sequences)
	return inv
}

// UnloggedRows returns an Inventory of which only Unlogged, UnloggedCount and Incomplete are valid. It is faster,
// because it connects only to the databases that may have unlogged rows.
func (c *Client) UnloggedRows(ctx context.Context, maxNames int) cluster.Inventory {
	var inv cluster.Inventory
	c.addUnlogged(ctx, &inv, maxNames, tableRows)
	return inv
}

// UnloggedRelations returns an Inventory without the slots. It connects to each database that has an unlogged relation.
func (c *Client) UnloggedRelations(ctx context.Context, maxNames int) cluster.Inventory {
	var inv cluster.Inventory
	c.addUnlogged(ctx, &inv, maxNames, emptyTables)
	return inv
}

// addUnlogged adds to inv the unlogged relations of the databases that may have at least that content.
func (c *Client) addUnlogged(ctx context.Context, inv *cluster.Inventory, maxNames int, least unloggedContent) {
	databases, err := c.unloggedDatabases(ctx)
	if err != nil {
		inv.Incomplete = "list databases: " + err.Error()
		return
	}

	var failures []error
	var sequenceSearch time.Duration
	for _, database := range databases {
		if database.content < least {
			break
		}
		if least == sequences && sequenceSearch >= sequenceSearchTimeout {
			inv.Unsearched++
			continue
		}
		began := time.Now()
		err := c.runCheck(ctx, c.local.in(database.name), addUnloggedRelations(inv, maxNames))
		switch {
		case database.content != tableRows:
			sequenceSearch += time.Since(began)
		case err != nil:
			failures = append(failures, fmt.Errorf("database %q: %w", database.name, err))
		}
	}
	if len(failures) > 0 {
		inv.Incomplete = fmt.Sprintf("%d of %d databases were not inspected; %v "+
			"(unlogged tables whose rows were deleted need no inspection after VACUUM)",
			len(failures), len(databases), failures[0])
	}
}

// unloggedDatabases returns the databases that have unlogged relations, first those that may have rows in them.
func (c *Client) unloggedDatabases(ctx context.Context) (databases []unloggedDatabase, err error) {
	list := func(ctx context.Context, conn *sql.Conn) (err error) {
		databases, err = queryRows(ctx, conn, unloggedDatabasesQuery, func(rows *sql.Rows) (d unloggedDatabase, err error) {
			err = rows.Scan(&d.name, &d.content)
			return d, err
		})
		return err
	}

	// Listing the files may take a while, so the shared session is used only if the server has no room for another.
	if err = c.local.once(ctx, list); err != nil && ctx.Err() == nil {
		err = c.shared.run(ctx, list)
	}
	return databases, err
}

// addUnloggedRelations returns the queryFunc that adds the unlogged relations of a database to inv.
func addUnloggedRelations(inv *cluster.Inventory, maxNames int) queryFunc {
	add := func(names *[]string, count *int, name string) {
		if *count++; len(*names) < maxNames {
			*names = append(*names, name)
		}
	}
	return func(ctx context.Context, conn *sql.Conn) error {
		relations, err := queryRows(ctx, conn, unloggedRelationsQuery, func(rows *sql.Rows) (r unloggedRelation, err error) {
			err = rows.Scan(&r.name, &r.isSequence, &r.size)
			return r, err
		})

		for _, r := range relations {
			switch {
			case r.isSequence:
				add(&inv.Sequences, &inv.SequenceCount, r.name)
			case isEmpty(ctx, conn, r):
				add(&inv.EmptyUnlogged, &inv.EmptyUnloggedCount, r.name)
			default:
				add(&inv.Unlogged, &inv.UnloggedCount, r.name)
			}
		}
		return err
	}
}

// isEmpty reports whether the table is known to have no rows. One that is large or locked counts as having some.
//
// A query would make the planner evaluate the expressions of the table's indexes and statistics, and so run functions
// of its owner as the superuser. COPY of a table plans nothing, and refuses a view (BeginCopyTo in copyto.c).
func isEmpty(ctx context.Context, conn *sql.Conn, table unloggedRelation) bool {
	const maxScannedSize = 32 << 20
	if table.size == 0 || table.size > maxScannedSize {
		return table.size == 0
	}
	result, err := conn.ExecContext(ctx,
		"set lock_timeout = '100ms'; set statement_timeout = '1s'; copy "+table.name+" to '/dev/null'")
	if err != nil {
		return false
	}
	rows, err := result.RowsAffected()
	return err == nil && rows == 0
}
