package datadir

import (
	"context"
	"fmt"
	"strconv"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/internal/pgcontrol"
)

// StandbyMinimums returns the lowest values of max_connections and similar parameters with which this data starts as a
// hot standby: the values that its primary had, according to the WAL that has been replayed.
func (r *Reader) StandbyMinimums(ctx context.Context) (map[string]int, error) {
	data, err := pgcontrol.RunControlData(ctx, r.programs, r.Path())
	if err != nil {
		return nil, err
	}
	minimums := map[string]int{}
	for _, limit := range cluster.StandbyLimits() {
		if minimums[limit.Name], err = strconv.Atoi(data[limit.ControlDataLabel]); err != nil {
			return nil, fmt.Errorf("parse %q of pg_controldata: %w", limit.ControlDataLabel, err)
		}
	}
	return minimums, nil
}
