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

// sample returns a sample and the impostors in it. A WAL sender that is exiting can look like an
// impostor, so only those that are still there in a second sample count.
func (m *Monitor) sample(ctx context.Context) (*postgresql.Sample, []postgresql.ReplicationRow, error) {
	ctx, cancel := mono.WithTimeout(ctx, m.opts.Cluster.View().Settings().RequestTimeout.Duration)
	defer cancel()
	first, err := m.opts.Client.Sample(ctx)
	if err != nil {
		return nil, nil, err
	}
	candidates := findImpostors(&first)
	if len(candidates) == 0 {
		return &first, nil, nil
	}

	second, err := m.opts.Client.Sample(ctx)
	if err != nil {
		return nil, nil, err
	}
	confirmed := slices.DeleteFunc(findImpostors(&second), func(row postgresql.ReplicationRow) bool {
		return !slices.ContainsFunc(candidates, func(c postgresql.ReplicationRow) bool { return c.PID == row.PID })
	})
	return &second, confirmed, nil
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
func (r Report) confirmingImpostors() []postgresql.ReplicationRow {
	if r.Sample == nil {
		return nil
	}
	listed, _ := conf.ParseSyncNames(r.Sample.SyncNames)
	return slices.DeleteFunc(slices.Clone(r.impostors), func(row postgresql.ReplicationRow) bool {
		return !slices.Contains(listed, row.ApplicationName)
	})
}

// terminateImpostors terminates the WAL senders that could confirm commits in a standby's name. Their
// clients may reconnect at once, so this only shortens the time for which the standby is unverified.
func (m *Monitor) terminateImpostors(ctx context.Context, r Report) {
	for _, row := range r.confirmingImpostors() {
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
