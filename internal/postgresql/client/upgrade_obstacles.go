package client

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

const (
	// maxObstacleNames limits the objects that are named for one obstacle, and maxObstacles the obstacles.
	maxObstacleNames = 10
	maxObstacles     = 30
)

// An obstacle is a kind of object for which pg_upgrade refuses to run.
//
// "pg_upgrade --check" stops at the first of its checks that fails (check_and_dump_old_cluster in pg_upgrade/check.c).
// The queries of the obstacles repeat those checks, so that one dry run names all objects. The queries never decide
// whether an upgrade is possible.
type obstacle struct {
	applies bool
	text    string
	query   string // lists the names of the objects
}

// columnsQuery lists the stored columns whose type is or contains a built-in type that satisfies a condition.
const columnsQuery = `
	with recursive types (oid) as (
		select oid from pg_type where oid < 16384 and %s
		union
		select whole from types join (
			select oid, typbasetype from pg_type where typtype = 'd'
			union all select oid, typelem from pg_type where typtype = 'b'
			union all select rngtypid, rngsubtype from pg_range
			union all select reltype, atttypid from pg_class c join pg_attribute on attrelid = c.oid
				where reltype <> 0 and attnum > 0 and not attisdropped
		) as parts (whole, part) on part = types.oid)
	select format('%%s.%%I', c.oid::regclass, attname) from pg_class c join pg_attribute on attrelid = c.oid
	where c.oid >= 16384 and relkind in ('r', 'm', 'i') and relpersistence <> 't' and not attisdropped
		and atttypid in (select oid from types)`

// instanceObstacles returns the obstacles whose catalogs all databases share.
func instanceObstacles(from int) []obstacle {
	return []obstacle{
		{true, "pg_upgrade must run as the role that initdb has created; make this role --pg-su-username",
			"select rolname from pg_roles where oid = 10 and rolname <> current_user"},
		{true, "commit or roll back these prepared transactions",
			"select format('%L in database %I', gid, database) from pg_prepared_xacts"},
		{true, "allow connections to these databases, or drop them",
			"select datname from pg_database where datname <> 'template0' and (not datallowconn or datconnlimit = -2)"},
		{true, "disallow connections to this database",
			"select datname from pg_database where datname = 'template0' and datallowconn"},
		{from >= 17, "drop these invalid logical slots",
			"select slot_name from pg_replication_slots where slot_type = 'logical' and invalidation_reason is not null"},
	}
}

// databaseObstacles returns the obstacles that must be sought in each database.
func databaseObstacles(from, to int) []obstacle {
	return []obstacle{
		{true, "drop these columns or change their reg* data types", fmt.Sprintf(columnsQuery, `typname in (
			'regcollation', 'regconfig', 'regdictionary', 'regnamespace', 'regoper', 'regoperator', 'regproc',
			'regprocedure')`)},
		{true, "drop these columns or change their system-defined composite types",
			fmt.Sprintf(columnsQuery, "typtype = 'c'")},
		{from < 16 && to >= 16, "drop these columns or change their data type aclitem",
			fmt.Sprintf(columnsQuery, "typname = 'aclitem'")},
		{from < 14, "drop these encoding conversions", "select conname from pg_conversion where oid >= 16384"},
		{from < 14, "drop these postfix operators",
			"select oid::regoperator::text from pg_operator where oid >= 16384 and oprright = 0"},
		{from < 14, "drop these aggregates and operators, whose array functions have changed", `
			with changed as (select oid from pg_proc where oid < 16384 and proname in ('array_append', 'array_cat',
				'array_prepend', 'array_remove', 'array_replace', 'array_position', 'array_positions', 'width_bucket'))
			select aggfnoid::regprocedure::text from pg_aggregate, changed
			where aggfnoid::oid >= 16384 and changed.oid in (aggtransfn::oid, aggfinalfn::oid)
				and aggtranstype in ('anyarray'::regtype, 'anyelement'::regtype)
			union select o.oid::regoperator::text from pg_operator o join changed on changed.oid = oprcode::oid
			where o.oid >= 16384 and oprleft in ('anyarray'::regtype, 'anyelement'::regtype)`},
		{from >= 17, "wait until subscriptions have copied these tables",
			"select srrelid::regclass::text from pg_subscription_rel where srsubstate not in ('i', 'r')"},
		{to >= 18, "set these columns NOT NULL, as they are in their parent tables", `
			select format('%s.%I', inhrelid::regclass, child.attname) from pg_inherits
				join pg_attribute parent on parent.attrelid = inhparent and parent.attnum > 0
				join pg_attribute child on child.attrelid = inhrelid and child.attname = parent.attname
			where parent.attnotnull and not child.attnotnull`},
	}
}

// upgradeObstacles returns UpgradeFacts.Obstacles. A search that fails is reported as an obstacle.
func (c *Client) upgradeObstacles(ctx context.Context, databases []string, from, to int) []string {
	found := c.findObstacles(ctx, c.local, "", instanceObstacles(from))
	for _, database := range databases {
		where := fmt.Sprintf("database %q: ", database)
		found = append(found, c.findObstacles(ctx, c.local.in(database), where, databaseObstacles(from, to))...)
	}
	return abbreviate(found, maxObstacles)
}

// findObstacles describes each of the obstacles that has objects. Each description begins with where.
func (c *Client) findObstacles(ctx context.Context, e endpoint, where string, obstacles []obstacle) (found []string) {
	err := c.runCheck(ctx, e, func(ctx context.Context, conn *sql.Conn) error {
		for _, o := range obstacles {
			if !o.applies {
				continue
			}
			var names []string
			if err := selectColumn(&names, o.query)(ctx, conn); err != nil {
				return err
			}
			if len(names) > 0 {
				slices.Sort(names)
				found = append(found, where+o.text+": "+strings.Join(abbreviate(names, maxObstacleNames), ", "))
			}
		}
		return nil
	})
	if err != nil {
		found = append(found, where+"the search for further obstacles has failed: "+err.Error())
	}
	return found
}

// abbreviate replaces the items after the first limit with their number.
func abbreviate(items []string, limit int) []string {
	if len(items) <= limit {
		return items
	}
	return append(items[:limit:limit], fmt.Sprintf("and %d more", len(items)-limit))
}
