package monitor

import (
	"context"
	"slices"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// PostgreSQL considers a commit confirmed when WAL senders with the listed application names say so,
// whichever client is behind them: a pg_receivewal, or a machine with a copied primary_conninfo. The
// real standby is the one that holds its replication slot. An impostor is a WAL sender that has a
// standby's name but not its slot.

// sample adds a sample to r, with its followers and impostors. A WAL sender that is exiting can look like an
// impostor, so only those that are still there in a second sample count.
func (m *Monitor) sample(ctx context.Context, r *postgresql.Observation) error {
	ctx, cancel := mono.WithTimeout(ctx, m.opts.Cluster.View().Settings().RequestTimeout.Duration)
	defer cancel()
	sample, err := m.opts.Client.Sample(ctx)
	candidates := findImpostors(&sample)
	if err == nil && len(candidates) > 0 {
		sample, err = m.opts.Client.Sample(ctx)
	}
	if err != nil {
		return err
	}

	r.Sampled, r.Sample = true, sample
	r.Followers = followersIn(*r)
	r.Impostors = slices.DeleteFunc(findImpostors(&sample), func(row postgresql.ReplicationRow) bool {
		return !slices.ContainsFunc(candidates, func(c postgresql.ReplicationRow) bool { return c.PID == row.PID })
	})
	return nil
}

func findImpostors(s *postgresql.Sample) []postgresql.ReplicationRow {
	if !s.Primary {
		return nil
	}
	var impostors []postgresql.ReplicationRow
	for _, row := range s.Standbys {
		uid, ours := conf.DBUID(row.ApplicationName)
		if ours && row.Slot != conf.SlotName(uid) && isSending(row) {
			impostors = append(impostors, row)
		}
	}
	return impostors
}

func isSending(row postgresql.ReplicationRow) bool {
	return row.State == "streaming" || row.State == "catchup"
}
