package postgresql

import (
	"context"
	"database/sql"
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// Inventory lists what the running instance has that is not replicated, with the names of at most
// maxNames unlogged relations. It connects to each database in turn. If that fails or ctx ends, it
// returns the rest, and the reason in Incomplete.
func (i *Instance) Inventory(ctx context.Context, maxNames int) cluster.Inventory {
	slots, err := i.Slots(ctx)
	if err != nil {
		return cluster.Inventory{Incomplete: err.Error()}
	}
	inv := cluster.Inventory{SyncedSlots: SyncedSlots(slots)}
	for _, s := range slots {
		if _, ourName := conf.DBUID(s.Name); !ourName || !s.Physical {
			inv.Slots = append(inv.Slots, s.Name)
		}
	}

	names, err := i.writableDatabases(ctx)
	if err != nil {
		inv.Incomplete = err.Error()
		return inv
	}
	var failures []error
	for _, database := range names {
		relations, err := i.unloggedRelations(ctx, database)
		if err != nil {
			failures = append(failures, fmt.Errorf("database %q: %w", database, err))
		}
		inv.UnloggedCount += len(relations)
		inv.Unlogged = append(inv.Unlogged, relations[:min(len(relations), maxNames-len(inv.Unlogged))]...)
	}
	if len(failures) > 0 {
		inv.Incomplete = fmt.Sprintf("%d of %d databases were not inspected; %v", len(failures), len(names), failures[0])
	}
	return inv
}

// SyncedSlots returns the names of the slots that were synchronised from a primary and are valid.
func SyncedSlots(slots []Slot) []string {
	var names []string
	for _, s := range slots {
		if s.Synced && !s.Lost {
			names = append(names, s.Name)
		}
	}
	return names
}

// writableDatabases returns the databases that may have data in unlogged relations: none on a
// standby. It leaves out those whose removal was interrupted (datconnlimit -2).
func (i *Instance) writableDatabases(ctx context.Context) ([]string, error) {
	names, err := i.queryNames(ctx, i.session, `
		select datname from pg_database
		where not pg_is_in_recovery() and (datallowconn or not datistemplate) and datconnlimit <> -2
		order by datname`)
	if err != nil {
		return nil, fmt.Errorf("list databases: %w", err)
	}
	return names, nil
}

// unloggedRelations returns the qualified names of a database's unlogged tables, and of its
// unlogged sequences that don't belong to such a table.
func (i *Instance) unloggedRelations(ctx context.Context, database string) ([]string, error) {
	s, err := i.localSession()
	if err != nil {
		return nil, err
	}
	defer s.disconnect()
	s.databases = []string{database}
	return i.queryNames(ctx, s, `
		select format('%I.%I.%I', current_database(), n.nspname, c.relname)
		from pg_class c join pg_namespace n on n.oid = c.relnamespace
		where c.relpersistence = 'u' and (c.relkind = 'r' or c.relkind = 'S' and not exists (
			select from pg_depend d join pg_class owner on owner.oid = d.refobjid
			where d.classid = 'pg_class'::regclass and d.objid = c.oid
				and d.refclassid = 'pg_class'::regclass and owner.relpersistence = 'u'))
		order by 1`)
}

// queryNames returns the only column of a query.
func (i *Instance) queryNames(ctx context.Context, s *session, query string) (names []string, err error) {
	err = i.ask(ctx, s, func(ctx context.Context, c *sql.Conn) error {
		names, err = queryRows(ctx, c, query, func(rows *sql.Rows) (name string, err error) {
			err = rows.Scan(&name)
			return name, err
		})
		return err
	})
	return names, err
}
