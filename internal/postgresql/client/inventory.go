package client

import (
	"context"
	"database/sql"
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// selectLoginNames selects the names of databases as bytes, which a login needs. As text they would be converted to
// UTF-8.
const selectLoginNames = `select replace(datname, E'\\', E'\\\\')::bytea from pg_database`

// unloggedDatabasesQuery lists the databases that have unlogged relations: none on a standby. It leaves out those whose
// removal was interrupted (datconnlimit -2, DATCONNLIMIT_INVALID_DB in pg_database.h). Each unlogged relation has an
// initialization fork, so other databases need no connection, which they may not even allow.
const unloggedDatabasesQuery = `
	with tablespaces (path) as (
		select 'base' union all
		select format('pg_tblspc/%s/%s', link, version)
		from pg_ls_dir('pg_tblspc') link, pg_ls_dir('pg_tblspc/' || link, true, false) version
		where link ~ '^[0-9]+$' and version like 'PG\_%')
	` + selectLoginNames + ` d
	where not pg_is_in_recovery() and datconnlimit <> -2 and exists (
		select from tablespaces, pg_ls_dir(path || '/' || d.oid, true, false) file where file like '%\_init')
	order by datname`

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
// It connects to each database that has such relations. If that fails or ctx ends, it returns what it has found, and
// the reason in Incomplete.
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

	// Listing the files may take a while, so the shared session is used only if the server has no room for another.
	var databases []string
	if err = c.local.once(ctx, selectColumn(&databases, unloggedDatabasesQuery)); err != nil && ctx.Err() == nil {
		err = c.shared.run(ctx, selectColumn(&databases, unloggedDatabasesQuery))
	}
	if err != nil {
		inv.Incomplete = "list databases: " + err.Error()
		return inv
	}

	var failures []error
	for _, database := range databases {
		if err := c.runCheck(ctx, c.local.in(database), addUnloggedRelations(&inv, maxNames)); err != nil {
			failures = append(failures, fmt.Errorf("database %q: %w", database, err))
		}
	}
	if len(failures) > 0 {
		inv.Incomplete = fmt.Sprintf("%d of %d databases were not inspected; %v", len(failures), len(databases), failures[0])
	}
	return inv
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
