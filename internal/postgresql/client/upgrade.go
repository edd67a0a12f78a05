package client

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"stolon/internal/postgresql"
)

// librariesQuery lists the libraries of the C functions that were created after initdb (get_loadable_libraries in
// pg_upgrade/function.c).
const librariesQuery = "select distinct probin from pg_proc where prolang = 13 and probin is not null and oid >= 16384"

// lastingSlotsQuery lists the slots of a type, except temporary ones and those synchronized from a primary.
const lastingSlotsQuery = `
	select slot_name || coalesce(' in database ' || quote_ident(database), '') from pg_replication_slots s
	where slot_type = '%s' and not temporary
		and not (pg_is_in_recovery() and coalesce((to_jsonb(s)->>'synced')::bool, false))
	order by 1`

// receiversQuery returns UpgradeFacts.Receivers.
const receiversQuery = `
	select coalesce(nullif(application_name, ''), 'a client'), string_agg(coalesce(host(client_addr), 'a socket'), ' and ')
	from pg_stat_replication
	where state in ('catchup', 'streaming')
		and not exists (select from pg_replication_slots where active_pid = pid and slot_type = 'logical')
	group by 1`

// Databases lists the databases that accept connections.
func (c *Client) Databases(ctx context.Context) (databases []string, err error) {
	const query = selectLoginNames + " where datallowconn and datconnlimit <> -2 order by datname"
	err = c.runCheck(ctx, c.local, selectColumn(&databases, query))
	return databases, err
}

// UpgradeFacts inspects the running instance, which may be a standby, for an upgrade between two major versions. It
// connects to each database in turn.
func (c *Client) UpgradeFacts(ctx context.Context, from, to int) (f postgresql.UpgradeFacts, err error) {
	databases, err := c.Databases(ctx)
	if err != nil {
		return f, err
	}

	var subscriptions []subscription
	var standby bool
	err = c.runCheck(ctx, c.local, func(ctx context.Context, conn *sql.Conn) error {
		return errors.Join(
			conn.QueryRowContext(ctx, `
				select pg_encoding_to_char(encoding), datcollate, datctype, current_setting('data_checksums')::bool,
					pg_size_bytes(current_setting('wal_segment_size')) >> 20, pg_is_in_recovery()
				from pg_database where datname in ('template0', 'template1') order by datname limit 1`).
				Scan(&f.Encoding, &f.Collate, &f.CType, &f.Checksums, &f.SegmentMiB, &standby),
			selectColumn(&f.LogicalSlots, fmt.Sprintf(lastingSlotsQuery, "logical"))(ctx, conn),
			selectColumn(&f.PhysicalSlots, fmt.Sprintf(lastingSlotsQuery, "physical"))(ctx, conn),
			selectMap(&f.Receivers, receiversQuery)(ctx, conn),
			selectSubscriptions(&subscriptions)(ctx, conn))
	})
	if err != nil {
		return f, err
	}
	for _, s := range subscriptions {
		if s.ownSlot != "" {
			s.name += " with the slot " + s.ownSlot
		}
		f.Subscriptions = append(f.Subscriptions, s.name)
	}

	for _, database := range databases {
		var libraries []string
		if err := c.runCheck(ctx, c.local.in(database), selectColumn(&libraries, librariesQuery)); err != nil {
			return f, fmt.Errorf("database %q: %w", database, err)
		}
		f.Libraries = append(f.Libraries, libraries...)
	}
	slices.Sort(f.Libraries)
	f.Libraries = slices.Compact(f.Libraries)

	if !standby {
		f.Obstacles = c.upgradeObstacles(ctx, databases, from, to)
	}
	return f, nil
}
