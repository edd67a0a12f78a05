package monitor

import (
	"context"
	"slices"

	"go.uber.org/zap"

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

// confirmingImpostors returns the impostors whose names are in synchronous_standby_names. The others
// are harmless.
func confirmingImpostors(r postgresql.Observation) []postgresql.ReplicationRow {
	listed, _ := conf.ParseSyncNames(r.SyncNames)
	return slices.DeleteFunc(slices.Clone(r.Impostors), func(row postgresql.ReplicationRow) bool {
		return !slices.Contains(listed, row.ApplicationName)
	})
}

// terminateImpostors terminates the WAL senders that could confirm commits in a standby's name. Their
// clients may reconnect at once, so this only shortens the time for which the standby is unverified.
func (m *Monitor) terminateImpostors(ctx context.Context, r postgresql.Observation) {
	for _, row := range confirmingImpostors(r) {
		m.opts.Transitions.LogTransition("impostor "+row.ApplicationName, "present", zap.ErrorLevel,
			"a WAL client that is not the synchronous standby uses its application_name, terminating its connection",
			zap.String("application_name", row.ApplicationName), zap.Int("pid", row.PID))
		m.terminateWALSender(ctx, row.PID)
	}
}

// terminateWALSender only logs a failure, because the next sample leads to another attempt.
func (m *Monitor) terminateWALSender(ctx context.Context, pid int) {
	ctx, cancel := context.WithTimeout(ctx, terminateTimeout)
	defer cancel()
	if err := m.opts.Client.TerminateWALSender(ctx, pid); err != nil {
		m.log.Debug("cannot terminate a WAL sender", zap.Int("pid", pid), zap.Error(err))
	}
}
