package postgresql

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lib/pq"

	"stolon/internal/cluster"
)

// Checkup looks at what "stolonctl doctor" judges of an instance that answers. With size it
// also asks how much the databases take, for which PostgreSQL looks at each of their files.
func (i *Instance) Checkup(ctx context.Context, size bool) (cluster.Checkup, error) {
	var c cluster.Checkup
	if file, err := readPostmasterFile(i.o.DataDir); err != nil || file.status != "ready" {
		return c, errNotServing
	}
	err := i.ask(ctx, i.session, func(ctx context.Context, conn *sql.Conn) error {
		if err := queryCheckup(ctx, conn, &c); err != nil || !size {
			return err
		}
		return conn.QueryRowContext(ctx, "select (select sum(pg_database_size(oid)) from pg_database)::bigint").Scan(&c.DataSize)
	})
	if err != nil {
		return cluster.Checkup{}, fmt.Errorf("checkup: %w", err)
	}
	c.Unarchived, err = countUnarchived(i.walDir())
	return c, err
}

func queryCheckup(ctx context.Context, conn *sql.Conn, c *cluster.Checkup) error {
	var settings, slots []byte
	err := conn.QueryRowContext(ctx, `
		select (select json_object_agg(name, setting) from pg_settings where name = any($1)),
			not pg_is_in_recovery() and coalesce((select last_failed_time > coalesce(last_archived_time, '-infinity') from pg_stat_archiver), false),
			not pg_is_in_recovery() and current_setting('archive_mode') <> 'off'
				and current_setting('archive_command') = '' and coalesce(current_setting('archive_library', true), '') = '',
			(select count(*) from pg_authid where rolcanlogin and rolpassword like 'md5%'),
			coalesce((select json_agg(json_build_object('name', slot_name, 'held', held)) from (
				select slot_name, pg_wal_lsn_diff(case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end, restart_lsn)::bigint as held
				from pg_replication_slots where not active and restart_lsn is not null
				order by held desc limit 3) as s where held >= $2), '[]')`,
		pq.Array(cluster.CheckupSettings()), cluster.MinRetainedWAL).
		Scan(&settings, &c.ArchivingFails, &c.NoArchiving, &c.MD5Passwords, &slots)
	if err != nil {
		return err
	}
	return errors.Join(json.Unmarshal(settings, &c.Settings), json.Unmarshal(slots, &c.InactiveSlots))
}
