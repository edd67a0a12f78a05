package client

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lib/pq"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/proc"
)

// databaseSizeQuery returns the total size of all databases. The server stats each of their files.
const databaseSizeQuery = "select (select sum(pg_database_size(oid)) from pg_database)::bigint"

// Checkup collects the facts that "stolonctl doctor" evaluates. The size of the databases is
// expensive to compute, and is included only if withSize is set.
func (c *Client) Checkup(ctx context.Context, withSize bool) (cluster.Checkup, error) {
	var checkup cluster.Checkup
	if file, err := proc.ReadPIDFile(c.dataDir); err != nil || file.Status != proc.StatusReady {
		return checkup, errNotReady
	}

	err := c.shared.run(ctx, func(ctx context.Context, conn *sql.Conn) error {
		if err := queryCheckup(ctx, conn, &checkup); err != nil || !withSize {
			return err
		}
		return conn.QueryRowContext(ctx, databaseSizeQuery).Scan(&checkup.DataSize)
	})
	if err != nil {
		return cluster.Checkup{}, fmt.Errorf("checkup: %w", err)
	}
	return checkup, nil
}

func queryCheckup(ctx context.Context, conn *sql.Conn, c *cluster.Checkup) error {
	var settings, slots []byte
	err := conn.QueryRowContext(ctx, `
		select (select json_object_agg(name, setting) from pg_settings where name = any($1)),
			not pg_is_in_recovery() and current_setting('archive_mode') <> 'off'
				and current_setting('archive_command') = '' and coalesce(current_setting('archive_library', true), '') = '',
			(select count(*) from pg_authid where rolcanlogin and rolpassword like 'md5%'),
			coalesce((select json_agg(json_build_object('name', slot_name, 'retained', held)) from (
				select slot_name, pg_wal_lsn_diff(
					case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end,
					restart_lsn)::bigint as held
				from pg_replication_slots where not active and restart_lsn is not null
				order by held desc limit 3) as s where held >= $2), '[]')`,
		pq.Array(cluster.CheckupSettings()), cluster.MinRetainedWAL).
		Scan(&settings, &c.NoArchiving, &c.MD5Passwords, &slots)
	if err != nil {
		return err
	}
	return errors.Join(json.Unmarshal(settings, &c.Settings), json.Unmarshal(slots, &c.InactiveSlots))
}
