package client

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"math"

	"stolon/internal/cluster"
)

// queryWraparound returns a primary's Sample.Wraparound.
func queryWraparound(ctx context.Context, q querier) (bool, error) {
	// PostgreSQL stops 3 million transaction IDs before wraparound, or 1 million before version 14
	// (SetTransactionIdLimit in varsup.c). It ignores databases whose DROP was interrupted (datconnlimit -2); see
	// vac_truncate_clog in vacuum.c.
	return queryRow(ctx, q, `
		select max(age(datfrozenxid)),
			case when current_setting('server_version_num')::int < 140000 then 1000000 else 3000000 end
		from pg_database where datconnlimit <> -2`,
		func(rows *sql.Rows) (bool, error) {
			var age, margin int64
			err := rows.Scan(&age, &margin)
			return math.MaxInt32-margin-age <= reservedXIDs, err
		})
}

// reservedXIDs is the number of special transaction IDs, by which the stop limit can be off.
const reservedXIDs = 3

// unfrozenIDsQuery returns the cluster.UnfrozenIDs of transactions, and those of multixacts.
const unfrozenIDsQuery = `select
	(select json_build_object('database', datname, 'age', age(datfrozenxid)) from pg_database
		where datconnlimit <> -2 order by age(datfrozenxid) desc, datname limit 1),
	(select json_build_object('database', datname, 'age', mxid_age(datminmxid)) from pg_database
		where datconnlimit <> -2 order by mxid_age(datminmxid) desc, datname limit 1)`

// holdersQuery returns the cluster.IDHolders that keep autovacuum from reaching autovacuum_freeze_max_age, or its
// default if that is lower. No view shows which multixacts a transaction needs, so one that is a day old is listed too.
//
// While an old transaction runs, every snapshot, slot and standby inherits its ID as xmin, as this query's snapshot
// does. So only an xmin that is older than that counts. VACUUM holds nothing back (ComputeXidHorizons in procarray.c),
// and the feedback of a standby is in its slot, if it has one.
const holdersQuery = `
	with holder (kind, name, database, xid_age, xmin_age, began) as (
		select case backend_type when 'walsender' then 'feedback' else 'transaction' end,
			case backend_type when 'walsender' then application_name else pid::text end,
			datname, age(backend_xid), age(backend_xmin), xact_start
		from pg_stat_activity
		where pid not in (select pid from pg_stat_progress_vacuum) and (backend_type <> 'walsender' or datname is null)
		union all
		select 'prepared', gid, database, age(transaction), null, prepared from pg_prepared_xacts
		union all
		select case when active and slot_type = 'physical' then 'feedback' else 'slot' end,
			slot_name, null, null, greatest(age(xmin), age(catalog_xmin)), null
		from pg_replication_slots)
	select coalesce(json_agg(found), '[]') from (
		select kind, name, database
		from holder, (select age(backend_xmin) from pg_stat_activity where pid = pg_backend_pid()) as own (inherited),
			greatest(xid_age, case when xmin_age > inherited then xmin_age end) as held
		where held > least(current_setting('autovacuum_freeze_max_age')::int, 200000000)
			or began < now() - interval '1 day'
		order by held desc nulls last, kind, name limit 5) as found`

func queryFreezing(ctx context.Context, conn *sql.Conn, f *cluster.Freezing) error {
	var transactions, multixacts, holders []byte
	if err := conn.QueryRowContext(ctx, unfrozenIDsQuery).Scan(&transactions, &multixacts); err != nil {
		return err
	}
	err := errors.Join(json.Unmarshal(transactions, &f.Transactions), json.Unmarshal(multixacts, &f.Multixacts))
	if err != nil || (!f.Transactions.IsOld() && !f.Multixacts.IsOld()) {
		return err
	}

	if err := conn.QueryRowContext(ctx, holdersQuery).Scan(&holders); err != nil {
		return err
	}
	return json.Unmarshal(holders, &f.Holders)
}
