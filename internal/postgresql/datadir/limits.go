package datadir

import (
	"context"
	"fmt"
	"strconv"

	"stolon/internal/postgresql/internal/pgcontrol"
)

// standbyMinimumLabels maps labels of pg_controldata to the parameters that must be at least as high
// on a hot standby as on its primary.
var standbyMinimumLabels = map[string]string{
	"max_connections setting":      "max_connections",
	"max_worker_processes setting": "max_worker_processes",
	"max_wal_senders setting":      "max_wal_senders",
	"max_prepared_xacts setting":   "max_prepared_transactions",
	"max_locks_per_xact setting":   "max_locks_per_transaction",
}

// StandbyMinimums returns the lowest values of max_connections and similar parameters with which
// this data starts as a hot standby: those of its primary, as of the WAL that it has replayed.
func (r *Reader) StandbyMinimums(ctx context.Context) (map[string]int, error) {
	data, err := pgcontrol.RunControlData(ctx, r.programs, r.Path())
	if err != nil {
		return nil, err
	}
	minimums := map[string]int{}
	for label, parameter := range standbyMinimumLabels {
		if minimums[parameter], err = strconv.Atoi(data[label]); err != nil {
			return nil, fmt.Errorf("parse %q of pg_controldata: %w", label, err)
		}
	}
	return minimums, nil
}
