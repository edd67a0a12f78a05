package client

import (
	"context"
	"database/sql"
	"math"
	"slices"
	"strings"

	"stolon/internal/cluster"
)

// queryWriteRefusal returns a primary's Sample.WriteRefusal. It reads catalogs, because a test write would modify a
// database, and would only show what applies to the keeper's role.
func queryWriteRefusal(ctx context.Context, q querier, fileParameters map[string]string) (cluster.StallCause, error) {
	// PostgreSQL stops 3 million transaction IDs before wraparound, or 1 million before version 14. It ignores
	// databases whose DROP was interrupted (datconnlimit -2).
	remaining, err := queryRows(ctx, q, `
		select max(age(datfrozenxid)),
			case when current_setting('server_version_num')::int < 140000 then 1000000 else 3000000 end
		from pg_database where datconnlimit <> -2`,
		func(rows *sql.Rows) (int64, error) {
			var age, margin int64
			err := rows.Scan(&age, &margin)
			return math.MaxInt32 - margin - age, err
		})
	if err != nil {
		return "", err
	}
	if remaining[0] <= reservedXIDs {
		return cluster.Wraparound, nil
	}

	defaults, err := queryReadOnlyDefaults(ctx, q, fileParameters["default_transaction_read_only"])
	if err != nil || !defaults.anyOn() {
		return "", err
	}
	databases, roles, err := queryLoginTargets(ctx, q)
	if err != nil || !defaults.preventAllWrites(databases, roles) {
		return "", err
	}
	return cluster.ReadOnly, nil
}

// reservedXIDs is the number of special transaction IDs, by which the stop limit can be off.
const reservedXIDs = 3

// A scope is the OIDs of the database and the role to which a setting applies. 0 means all.
type scope struct{ database, role uint32 }

// readOnlyDefaults has the values of default_transaction_read_only.
type readOnlyDefaults map[scope]bool

// A loginDatabase is a database that accepts connections and is not a template.
type loginDatabase struct {
	oid, owner uint32
	// unused is set for the database postgres if it has no tables.
	unused bool
}

// A loginRole is a role that may log in.
type loginRole struct {
	oid         uint32
	keeper      bool // the keeper's superuser
	replication bool // it has the REPLICATION attribute and is no superuser
}

func (d readOnlyDefaults) anyOn() bool {
	for _, on := range d {
		if on {
			return true
		}
	}
	return false
}

// isOn returns the value for a new session, by PostgreSQL's order of precedence.
func (d readOnlyDefaults) isOn(database, role uint32) bool {
	for _, s := range [...]scope{{database, role}, {role: role}, {database: database}, {}} {
		if on, ok := d[s]; ok {
			return on
		}
	}
	return false
}

// preventAllWrites reports whether every session that an application may open is read-only. The database postgres
// and stolon's roles always exist, so they don't count where applications evidently use others.
func (d readOnlyDefaults) preventAllWrites(databases []loginDatabase, roles []loginRole) bool {
	for _, database := range databases {
		if database.unused && len(databases) > 1 {
			continue
		}

		ownerLogsIn := slices.ContainsFunc(roles, func(r loginRole) bool { return r.oid == database.owner })
		for _, role := range roles {
			isInternal := role.replication || (role.keeper && ownerLogsIn)
			if (role.oid == database.owner || !isInternal) && !d.isOn(database.oid, role.oid) {
				return false
			}
		}
	}
	return len(databases) > 0
}

// queryReadOnlyDefaults returns the values of ALTER DATABASE and ALTER ROLE, on top of that of the configuration files.
func queryReadOnlyDefaults(ctx context.Context, q querier, inFiles string) (readOnlyDefaults, error) {
	type setting struct {
		scope scope
		value string
	}
	settings, err := queryRows(ctx, q, `
		select setdatabase, setrole, split_part(setting, '=', 2) from pg_db_role_setting, unnest(setconfig) as setting
		where split_part(setting, '=', 1) = 'default_transaction_read_only'`,
		func(rows *sql.Rows) (s setting, err error) {
			err = rows.Scan(&s.scope.database, &s.scope.role, &s.value)
			return s, err
		})
	if err != nil {
		return nil, err
	}

	defaults := readOnlyDefaults{{}: isTrue(inFiles)}
	for _, s := range settings {
		defaults[s.scope] = isTrue(s.value)
	}
	return defaults, nil
}

// isTrue parses the value of a Boolean parameter, which may be abbreviated.
func isTrue(value string) bool {
	return slices.Contains([]string{"on", "1", "t", "tr", "tru", "true", "y", "ye", "yes"}, strings.ToLower(value))
}

func queryLoginTargets(ctx context.Context, q querier) ([]loginDatabase, []loginRole, error) {
	// 16384 is the first OID of objects that users create.
	databases, err := queryRows(ctx, q, `
		select oid, datdba, datname = 'postgres'
			and not exists (select from pg_class where oid >= 16384 and relkind in ('r', 'p'))
		from pg_database where datallowconn and not datistemplate and datconnlimit <> -2`,
		func(rows *sql.Rows) (d loginDatabase, err error) {
			err = rows.Scan(&d.oid, &d.owner, &d.unused)
			return d, err
		})
	if err != nil {
		return nil, nil, err
	}

	roles, err := queryRows(ctx, q, `
		select oid, rolname = session_user, rolreplication and not rolsuper from pg_authid where rolcanlogin`,
		func(rows *sql.Rows) (r loginRole, err error) {
			err = rows.Scan(&r.oid, &r.keeper, &r.replication)
			return r, err
		})
	return databases, roles, err
}
