package client

import (
	"context"
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// selectLoginNames selects the names of databases as bytes, which a login needs. As text they would be converted to
// UTF-8.
const selectLoginNames = `select replace(datname, E'\\', E'\\\\')::bytea from pg_database`

// writableDatabasesQuery lists the databases that may have data in unlogged relations: none on a
// standby. It leaves out those whose removal was interrupted (datconnlimit -2, DATCONNLIMIT_INVALID_DB in
// pg_database.h).
const writableDatabasesQuery = selectLoginNames + `
	where not pg_is_in_recovery() and (datallowconn or not datistemplate) and datconnlimit <> -2
	order by datname`

// unloggedRelationsQuery lists the qualified names of a database's unlogged tables, and of its
// unlogged sequences that don't belong to such a table.
const unloggedRelationsQuery = `
	select format('%I.%I.%I', current_database(), n.nspname, c.relname)
	from pg_class c join pg_namespace n on n.oid = c.relnamespace
	where c.relpersistence = 'u' and (c.relkind = 'r' or c.relkind = 'S' and not exists (
		select from pg_depend d join pg_class owner on owner.oid = d.refobjid
		where d.classid = 'pg_class'::regclass and d.objid = c.oid
			and d.refclassid = 'pg_class'::regclass and owner.relpersistence = 'u'))
	order by 1`

// Inventory lists the objects that are not replicated, with the names of at most maxNames unlogged
// relations. It connects to each database in turn. If that fails or ctx ends, it returns what it
// has found, and the reason in Incomplete.
func (c *Client) Inventory(ctx context.Context, maxNames int) cluster.Inventory {
	slots, err := c.Slots(ctx)
	if err != nil {
		return cluster.Inventory{Incomplete: err.Error()}
	}
	inv := cluster.Inventory{SyncedSlots: postgresql.SyncedSlots(slots), SlotPositions: map[string]wal.LSN{}}
	for _, s := range slots {
		if _, ourName := conf.DBUID(s.Name); !ourName || s.Logical {
			inv.Slots = append(inv.Slots, s.Name)
		} else {
			inv.SlotPositions[s.Name] = s.Position
		}
	}

	var databases []string
	if err := c.shared.run(ctx, selectColumn(&databases, writableDatabasesQuery)); err != nil {
		inv.Incomplete = "list databases: " + err.Error()
		return inv
	}

	var failures []error
	for _, database := range databases {
		var relations []string
		if err := c.runCheck(ctx, c.local.in(database), selectColumn(&relations, unloggedRelationsQuery)); err != nil {
			failures = append(failures, fmt.Errorf("database %q: %w", database, err))
		}
		inv.UnloggedCount += len(relations)
		inv.Unlogged = append(inv.Unlogged, relations[:min(len(relations), maxNames-len(inv.Unlogged))]...)
	}
	if len(failures) > 0 {
		inv.Incomplete = fmt.Sprintf("%d of %d databases were not inspected; %v", len(failures), len(databases), failures[0])
	}
	return inv
}
