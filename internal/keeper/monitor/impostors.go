package monitor

import (
	"context"
	"slices"
	"strings"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// sample adds a sample to o, with its followers and impostors. A WAL sender that is exiting can look like an
// impostor, so an impostor counts only if a second sample still shows it.
func (m *Monitor) sample(ctx context.Context, o *postgresql.Observation) error {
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

	o.Queried = true
	o.Sample = sample
	o.Followers = followersIn(*o)
	o.Impostors = slices.DeleteFunc(findImpostors(&sample), func(row postgresql.ReplicationRow) bool {
		return !slices.ContainsFunc(candidates, func(c postgresql.ReplicationRow) bool { return c.PID == row.PID })
	})
	return nil
}

// findImpostors returns the WAL senders that have a standby's application name, but not its replication slot
// (protocol.md K8). PostgreSQL accepts a confirmation from any client with a listed name, such as a pg_receivewal or a
// machine with a copied primary_conninfo (SyncRepGetStandbyPriority in syncrep.c). Only the slot identifies the real
// standby. PostgreSQL ignores the case of the names, so they are returned in lower case.
func findImpostors(s *postgresql.Sample) []postgresql.ReplicationRow {
	if !s.Primary {
		return nil
	}
	var impostors []postgresql.ReplicationRow
	for _, row := range s.Standbys {
		row.ApplicationName = strings.ToLower(row.ApplicationName)
		uid, ours := conf.DBUID(row.ApplicationName)
		if ours && row.Slot != conf.SlotName(uid) && isSending(row) {
			impostors = append(impostors, row)
		}
	}
	return impostors
}

// isSending reports whether a WAL sender streams WAL. It may also be starting, stopping or sending a base backup.
func isSending(row postgresql.ReplicationRow) bool {
	return row.State == "streaming" || row.State == "catchup"
}
