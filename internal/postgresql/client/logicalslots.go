package client

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/lib/pq"

	"stolon/internal/postgresql"
)

// alterSlotTimeout limits ALTER_REPLICATION_SLOT, which waits for a consumer that has just acquired the slot.
const alterSlotTimeout = 2 * time.Second

// CreateMarkers creates a physical slot that reserves no WAL for each name that no slot has, as far as there are free
// slots. It returns the names of those that it has created.
func (c *Client) CreateMarkers(ctx context.Context, names []string) (created []string, err error) {
	const query = `
		with missing as materialized (
			select name from unnest($1::name[]) name where name not in (select slot_name from pg_get_replication_slots())
			limit current_setting('max_replication_slots')::int - (select count(*) from pg_get_replication_slots()))
		select (pg_create_physical_replication_slot(name)).slot_name from missing`
	err = c.shared.run(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
		created, err = queryRows(ctx, conn, query, func(rows *sql.Rows) (name string, err error) {
			err = rows.Scan(&name)
			return name, err
		}, pq.Array(names))
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("create markers for lost logical slots: %w", err)
	}
	return created, nil
}

// EnableSlotFailover sets the option failover of a logical slot, which needs PostgreSQL 17 or later. There is no SQL
// function for that, and the slot must be inactive. So it terminates the WAL sender of a consumer that streams. It
// returns postgresql.ErrSlotBusy for any other use of the slot, such as by a consumer that is catching up.
func (c *Client) EnableSlotFailover(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, alterSlotTimeout)
	defer cancel()
	major, _, err := c.local.programs.Version(ctx)
	if err != nil {
		return err
	}

	e := c.local
	e.config.Runtime = map[string]string{"replication": "database"}
	e.config.Options = e.startupOptions(major) // a user's login trigger must not run as the superuser

	// This connection accepts no parameters. Both commands use it, so that the second one already waits for the slot when
	// the consumer connects again.
	release := `
		select case when not active then true when state = 'streaming' then pg_terminate_backend(pid) else false end
		from pg_replication_slots left join pg_stat_replication on pid = active_pid
		where slot_name = ` + pq.QuoteLiteral(name)
	err = e.once(ctx, func(ctx context.Context, conn *sql.Conn) error {
		var isReleased bool
		if err := selectValue(&isReleased, release)(ctx, conn); err != nil || !isReleased {
			return cmp.Or(err, postgresql.ErrSlotBusy)
		}
		return execute("ALTER_REPLICATION_SLOT "+pq.QuoteIdentifier(name)+" (FAILOVER true)")(ctx, conn)
	})
	if err != nil {
		return fmt.Errorf("set failover on replication slot %s: %w", name, err)
	}
	return nil
}
