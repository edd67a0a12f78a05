package client

import (
	"context"
	"database/sql"
	"math"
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
