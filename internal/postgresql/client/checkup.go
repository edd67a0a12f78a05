package client

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/lib/pq"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/commitguard"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
)

// sizesQuery returns the fields of cluster.Sizes. The server stats each file.
const sizesQuery = `select
	(select sum(pg_database_size(oid)) from pg_database)::bigint,
	(select coalesce(json_object_agg(oid, pg_tablespace_size(oid)), '{}') from pg_tablespace
		where spcname not in ('pg_default', 'pg_global')),
	(select coalesce(sum(size), 0) from pg_ls_waldir())::bigint`

// commitSettingsQuery returns a query for the cluster.CommitSettings with one of the values, which is a list in SQL.
// It omits subscriptions with off, which is their default, because the commit guard makes those wait.
func commitSettingsQuery(values string) string {
	return `
	select coalesce(json_agg(found), '[]') from (select object, remedy from (
		select format('subscription %I in database %I', subname, datname), subsynccommit,
			format('alter subscription %I set (synchronous_commit = on)', subname)
		from pg_subscription join pg_database d on d.oid = subdbid
		where lower(subsynccommit) not in ('off', 'false', 'no', '0')
		union all
		select object, split_part(setting, '=', 2), format('alter %s reset synchronous_commit', object)
		from pg_db_role_setting left join pg_roles r on r.oid = setrole left join pg_database d on d.oid = setdatabase,
			unnest(setconfig) as setting,
			coalesce(nullif(concat_ws(' in ', 'role ' || quote_ident(rolname), 'database ' || quote_ident(datname)), ''),
				'role all') as object
		where setting like 'synchronous_commit=%') as s (object, value, remedy)
	where lower(value) in (` + values + `) order by object limit 5) as found`
}

// readOnlyDatabasesQuery lists the databases in which default_transaction_read_only is on, unless a role overrides it.
// The keeper's sessions override the parameter too, so the server's value is read from its configuration files.
const readOnlyDatabasesQuery = `
	select datname from pg_database d where datallowconn and not datistemplate and coalesce(
		(select split_part(s, '=', 2) from pg_db_role_setting, unnest(setconfig) s
			where setrole = 0 and setdatabase in (0, d.oid) and s ilike 'default_transaction_read_only=%'
			order by setdatabase desc limit 1),
		(select setting from pg_file_settings where lower(name) = 'default_transaction_read_only' and applied))::bool
	order by 1 limit 10`

// Checkup collects the facts that "stolonctl doctor" evaluates. The sizes are expensive to compute, and are included
// only if withSize is set. It uses a connection of its own, so that no step of the keeper waits for a checkup. Even if
// the instance is down, it finds out whether another minor release has been installed.
func (c *Client) Checkup(ctx context.Context, withSize bool) (cluster.Checkup, error) {
	c.local.programs.RefreshMinorVersion(ctx)

	var checkup cluster.Checkup
	if file, err := proc.ReadPIDFile(c.dataDir); err != nil || !c.server.tracker.IsReady(file) {
		return checkup, errNotReady
	}

	major, _, err := c.local.programs.Version(ctx)
	if err != nil {
		return checkup, fmt.Errorf("checkup: %w", err)
	}

	var subscriptions []subscription
	err = c.runCheck(ctx, c.local.forSamples(), func(ctx context.Context, conn *sql.Conn) error {
		if err := selectColumn(&checkup.ReadOnlyDatabases, readOnlyDatabasesQuery)(ctx, conn); err != nil {
			return err
		}
		if err := selectSubscriptions(&subscriptions)(ctx, conn); err != nil {
			return err
		}
		if err := queryFreezing(ctx, conn, &checkup.Freezing); err != nil {
			return err
		}
		if err := queryCheckup(ctx, conn, &checkup); err != nil || !withSize {
			return err
		}
		return querySizes(ctx, conn, &checkup.Sizes)
	})
	if err != nil {
		return cluster.Checkup{}, fmt.Errorf("checkup: %w", err)
	}
	if !checkup.CommitGuard {
		checkup.CommitGuardObstacle = cmp.Or(checkup.CommitGuardObstacle, c.commitGuardObstacle(major))
	}
	checkup.StoppedSubscriptions = c.stoppedSubscriptions(ctx, subscriptions)
	return checkup, nil
}

// commitGuardObstacle returns why a restart would not load the commit guard, or "".
func (c *Client) commitGuardObstacle(major int) string {
	if !c.commitGuard {
		return "its keeper has --commit-guard=false"
	}
	if err := commitguard.Check(major, filepath.Dir(c.dataDir)); err != nil {
		return err.Error()
	}
	return ""
}

func querySizes(ctx context.Context, conn *sql.Conn, sizes *cluster.Sizes) error {
	var tablespaces []byte
	if err := conn.QueryRowContext(ctx, sizesQuery).Scan(&sizes.DataSize, &tablespaces, &sizes.WALSize); err != nil {
		return err
	}
	return json.Unmarshal(tablespaces, &sizes.TablespaceSizes)
}

func queryCheckup(ctx context.Context, conn *sql.Conn, c *cluster.Checkup) error {
	var guard string
	var settings, asyncCommits, remoteApply []byte
	err := conn.QueryRowContext(ctx, `
		select (select json_object_agg(name, setting) from pg_settings where name = any($1)),
			coalesce((select setting from pg_settings where name = $2), ''),
			exists (select from pg_settings where name = $3),
			exists (select from pg_replication_origin where starts_with(roname, 'pgl_')),
			(select count(*) from pg_authid where rolcanlogin and rolpassword like 'md5%'),
			(`+commitSettingsQuery("'off', 'local', 'false', 'no', '0'")+`), (`+commitSettingsQuery("'remote_apply'")+`)`,
		pq.Array(cluster.CheckupSettings()), commitguard.Parameter, conf.ReadLease).
		Scan(&settings, &guard, &c.ReadLease, &c.Pglogical, &c.MD5Passwords, &asyncCommits, &remoteApply)
	if err != nil {
		return err
	}

	c.CommitGuard = guard == "on"
	if guard == "off" {
		c.CommitGuardObstacle = "this server is a fork of PostgreSQL whose transactions the guard doesn't recognize"
	}
	return errors.Join(json.Unmarshal(settings, &c.Settings),
		json.Unmarshal(asyncCommits, &c.AsyncCommits), json.Unmarshal(remoteApply, &c.RemoteApply))
}
