package client

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// Sample returns the state of the running instance. It needs only a superuser connection, so it
// also works on a primary that has reached max_wal_senders.
func (c *Client) Sample(ctx context.Context) (postgresql.Sample, error) {
	// The server listens before it writes its status, so an empty status also means "starting".
	file, err := proc.ReadPIDFile(c.dataDir)
	if err == nil && file.PID != 0 && file.Status != proc.StatusReady {
		return postgresql.Sample{}, errNotReady
	}
	if !c.server.tracker.IsReady(file) && c.isInCrashRecovery() {
		return postgresql.Sample{}, errNotReady
	}

	var sample postgresql.Sample
	takeWith := func(s *session) error {
		return s.read(ctx, func(ctx context.Context, _ *sql.Conn) (err error) {
			sample, err = c.sampler.take(ctx, s.current)
			return err
		})
	}
	err = takeWith(c.sampler.session)
	if lock := c.sampler.session.lock; isFull(err) && lock.Acquire(ctx, 1) == nil { // protocol.md K31
		err = takeWith(c.shared)
		lock.Release(1)
	}
	c.server.tracker.RecordLoginRefused(file, acceptsNoConnections(err))
	// The timeouts of the statement and of the login expire together with the context's deadline.
	if isStatementTimeout(err) || errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("%w (%w)", context.DeadlineExceeded, err)
	}
	isBlocked := errors.Is(err, context.DeadlineExceeded) || postgresql.LoginOf(err).Failure.ExcludesClients()
	if isBlocked && c.recoveryIsIdle() {
		err = fmt.Errorf("%w (%w)", err, postgresql.ErrStandbyHangs)
	}
	if err != nil {
		return postgresql.Sample{}, fmt.Errorf("sample: %w", err)
	}

	// The wait event doesn't show whether replay works. The startup process has none while it flushes or deletes files,
	// and none while it waits for the sessions of a dropped database.
	if !sample.Primary && !sample.AwaitsWAL {
		sample.Startup = c.Activity().Startup
	}
	postmaster := c.server.tracker.Latest()
	if postmaster != nil && sample.AwaitsWAL && sample.Replayed < sample.Position {
		sample.ReplayBlocked = proc.IsBlocked(postmaster.StartupPID())
	}
	return sample, nil
}

// recoveryIsIdle reports whether the server is a standby that neither receives nor replays WAL at this moment.
func (c *Client) recoveryIsIdle() bool {
	postmaster := c.server.tracker.Latest()
	return postmaster != nil && postmaster.StartupSleeps() && !postmaster.StartupRunsCommand() && !postmaster.IsStreaming()
}

// isInCrashRecovery reports whether a primary is recovering. Unlike a standby, a primary accepts no connections before
// its startup process has exited.
func (c *Client) isInCrashRecovery() bool {
	postmaster, config := c.server.tracker.Latest(), c.sampler.config
	return postmaster != nil && postmaster.StartupPID() != 0 && !config.HasStandbySignal() && !config.HasRecoverySignal()
}

// A sampler holds the state that is carried from one sample to the next. The session's lock guards it.
//
// An instance without a sample is unhealthy, so a sample must succeed while clients are served (protocol.md K32). Its
// required queries read only shared memory and pg_control. They call the functions behind pg_stat_activity,
// pg_stat_replication and pg_replication_slots, because those views wait for locks on pg_authid and pg_database. They
// also avoid the view pg_settings, which any user can lock. All other queries are in optional.go.
type sampler struct {
	session *session
	config  datadir.Config
	walDir  pgwal.Dir
	files   walFiles

	receiver   receiverWatch
	senders    senderWatch
	boundaries recordBoundaries
	history    timelineHistory
	constants  constants
	optional   optionalParts
	testPID    *atomic.Int64 // commitTester.pid
	// startedCheckpointer is the process ID of the last checkpointer that was seen in its main loop.
	startedCheckpointer int
}

// timelineHistory is the last history that was read. It is used if the history file becomes unreadable, because a
// running server works without the file of its own timeline.
type timelineHistory struct {
	checkpointer int // the process ID that identifies the server
	timeline     uint64
	entries      []cluster.TimelineHistory
}

func (h *timelineHistory) read(dir pgwal.Dir, s *postgresql.Sample) ([]cluster.TimelineHistory, error) {
	entries, err := dir.History(s.TimelineID)
	if err == nil {
		*h = timelineHistory{s.CheckpointerPID, s.TimelineID, entries}
	} else if h.checkpointer != s.CheckpointerPID || h.timeline != s.TimelineID {
		return nil, err
	}
	return h.entries, nil
}

func (m *sampler) take(ctx context.Context, conn *connection) (postgresql.Sample, error) {
	var s postgresql.Sample
	state, err := queryState(ctx, conn, &s)
	if err != nil {
		return postgresql.Sample{}, err
	}
	if state.checkpointerSleeps {
		m.startedCheckpointer = s.CheckpointerPID
	}
	s.CheckpointerStarted = s.CheckpointerPID != 0 && s.CheckpointerPID == m.startedCheckpointer
	s.ReceiverExited = m.receiver.exited(s.ReceiverPID)
	s.ReceiverBlocked = s.ReceiverUp && proc.IsBlocked(s.ReceiverPID)
	if err := m.constants.addTo(ctx, conn, &s); err != nil {
		return postgresql.Sample{}, err
	}

	segments, err := m.files.segments(&s, state)
	if err != nil {
		return postgresql.Sample{}, err
	}
	if s.Primary {
		err = errors.Join(m.addPrimaryPosition(&s, state, conn), m.addCommitWaits(ctx, conn, &s))
	} else {
		err = errors.Join(m.addStandbyPosition(&s, state, segments), addUpstream(ctx, conn, &s))
	}
	if err != nil {
		return postgresql.Sample{}, err
	}
	m.files.addSummary(&s, segments)
	if s.History, err = m.history.read(m.walDir, &s); err != nil {
		return postgresql.Sample{}, err
	}

	if s.Standbys, err = queryStandbys(ctx, conn); err != nil {
		return postgresql.Sample{}, err
	}
	if s.SlotPositions, err = querySlotPositions(ctx, conn); err != nil {
		return postgresql.Sample{}, err
	}
	s.SendersExhausted = len(s.Standbys) >= max(state.maxSenders, 1)
	s.SenderExited = m.senders.anyExited(s.Standbys)
	if err := addFileParameters(ctx, conn, m.config, &s); err != nil {
		return postgresql.Sample{}, err
	}
	err = m.optional.addTo(ctx, conn, &s)
	return s, err
}

// classifyReplayWait returns Sample.ReplayWait for the startup process's wait event, which is given as "type:name"
// ("Wait Event Types" in PostgreSQL's manual). A wait for the checkpointer counts as one for the disk.
func classifyReplayWait(event string) cluster.StallCause {
	switch kind, name, _ := strings.Cut(event, ":"); {
	case name == "RecoveryPause":
		return cluster.ReplayPaused
	case name == "RecoveryApplyDelay":
		return cluster.ReplayDelayed
	case isRecoveryConflict(kind, name):
		return cluster.ReplayConflict
	case kind == "IO", name == "RegisterSyncRequest", name == "CheckpointStart", name == "CheckpointDone":
		return cluster.WaitsForDisk
	}
	return ""
}

func (m *sampler) addPrimaryPosition(s *postgresql.Sample, state serverState, conn *connection) (err error) {
	if !state.flushed.valid || !state.inserted.valid {
		return errors.New("the primary reported no WAL position")
	}
	s.Position = state.flushed.lsn
	s.Replayed = m.boundaries.lastFlushed(conn, wal.RecordEnd(state.inserted.lsn, s.SegmentSize), s.Position)
	s.TimelineID, _, err = wal.ParseSegmentName(state.segment.String, s.SegmentSize)
	return err
}

func (m *sampler) addStandbyPosition(s *postgresql.Sample, state serverState, segments pgwal.Segments) error {
	s.Replayed = state.replayed.lsn
	s.AwaitsWAL = state.awaitsWAL
	s.Recovering = !state.received.valid && !state.awaitsWAL
	s.Position = max(state.received.lsn, s.Replayed)
	if !s.ReceiverUp && state.awaitsWAL {
		s.Position = s.Replayed // anything received beyond that is an incomplete record
	}

	// Until the WAL receiver has received something, its timeline and position are only those that it has requested
	// (RequestXLogStreaming in walreceiverfuncs.c). Even afterwards the receiver may have skipped the beginning of the
	// timeline, so only replay shows that the standby is on a timeline (protocol.md K5). After a rewind or a base
	// backup, pg_control names a timeline before replay has reached it. That is harmless: there is no sample until the
	// standby is consistent, and by then replay has reached that timeline.
	inFiles, err := m.walDir.TimelineAt(segments, s.Replayed)
	if err != nil {
		return err
	}
	s.TimelineID = max(state.minRecoveryTimeline, state.checkpointTimeline, inFiles)
	hasBacklog := state.received.lsn > s.Replayed
	if state.receivedTimeline > s.TimelineID {
		s.Position = s.Replayed
		s.ReceivesLaterTimeline = hasBacklog
	}

	hasLaterSegment := segments.NewestTimeline() > s.TimelineID
	s.AtEnd = state.awaitsWAL && s.Replayed == s.Position && !hasLaterSegment
	if hasBacklog && !hasLaterSegment && uint64(state.received.lsn)%s.SegmentSize == 0 {
		s.EndBoundary = state.received.lsn
	}
	return nil
}

// serverState holds the results of a sample's first query from which fields of the sample are derived.
type serverState struct {
	maxSenders         int
	checkpointerSleeps bool // between two checkpoints, or to spread one

	// On a primary.
	inserted, flushed nullLSN
	segment           sql.NullString // name of the current segment

	// On a standby.
	received, replayed  nullLSN
	receivedTimeline    uint64 // 0 without a WAL receiver
	minRecoveryTimeline uint64
	checkpointTimeline  uint64
	awaitsWAL           bool
}

// startupAwaitsWAL is the condition on pg_stat_activity for Sample.AwaitsWAL (WaitForWALToBecomeAvailable in
// xlogrecovery.c). A startup process that is frozen while it waits for the WAL receiver keeps its wait event, so that
// wait event is ignored if more than 1 MiB of received WAL has not been replayed. A receiver that is connecting shows
// that such WAL is an incomplete record. Only PostgreSQL 19 has that status, in which it waits for an upstream that is
// behind, without a retry interval between its attempts. 17.11 and 18.6 have that wait too, but show it as streaming
// (WalReceiverMain in walreceiver.c).
const startupAwaitsWAL = `backend_type = 'startup' and (wait_event = 'RecoveryRetrieveRetryInterval'
	or wait_event = 'RecoveryWalStream' and (coalesce(pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn(), 0) <= 1048576
		or exists (select 1 from pg_stat_wal_receiver where status = 'connecting')))`

// queryState fills in s. It relies on the order of its columns: if there is no receiver, and then replay is
// waiting, the replayed position that is read afterwards is the end of the WAL.
//
// On a primary it doesn't read pg_control. That needs ControlFileLock, which a checkpoint and the creation of a segment
// hold during an fsync, so on a saturated disk the sample would time out.
func queryState(ctx context.Context, q querier, s *postgresql.Sample) (serverState, error) {
	return queryRow(ctx, q, `
		select not in_recovery,
			coalesce((select pid from pg_stat_wal_receiver where status = 'streaming'), 0),
			exists (select 1 from pg_stat_get_activity(null) where `+startupAwaitsWAL+`),
			case when not pg_is_in_recovery() then pg_current_wal_insert_lsn()::text end,
			case when not pg_is_in_recovery() then pg_current_wal_flush_lsn()::text end,
			case when not pg_is_in_recovery() then pg_walfile_name(pg_current_wal_flush_lsn()) end,
			pg_last_wal_receive_lsn()::text,
			pg_last_wal_replay_lsn()::text,
			coalesce((select received_tli from pg_stat_wal_receiver), 0),
			case when in_recovery then coalesce((pg_control_recovery()).min_recovery_end_timeline, 0) else 0 end,
			case when in_recovery then (pg_control_checkpoint()).timeline_id else 0 end,
			current_setting('synchronous_standby_names'),
			current_setting('archive_mode'),
			current_setting('server_version'),
			current_setting('max_wal_senders')::int,
			coalesce((select min(pid) from pg_stat_get_activity(null) where backend_type = 'checkpointer'), 0),
			exists (select 1 from pg_stat_get_activity(null)
				where backend_type = 'checkpointer' and wait_event in ('CheckpointerMain', 'CheckpointWriteDelay')),
			exists (select 1 from pg_show_all_settings() where `+isPendingRestart+`),
			coalesce((select extract(epoch from clock_timestamp() - min(state_change))
				from pg_stat_get_activity(null) where wait_event = 'SyncRep'), 0),
			exists (select 1 from pg_stat_get_activity(null) where lower(wait_event) = any ('{`+walWaitEvents+`}')),
			exists (select 1 from pg_stat_get_activity(null) where wait_event_type = 'LWLock'),
			exists (select 1 from pg_stat_get_activity(null) where backend_type = 'client backend' and `+isNoKeeper+`),
			coalesce((select clock_timestamp() - last_msg_receipt_time >
				nullif(current_setting('wal_receiver_timeout')::interval, '0') from pg_stat_wal_receiver), false),
			coalesce((select min(wait_event_type || ':' || wait_event) from pg_stat_get_activity(null)
				where backend_type = 'startup'), '')
		from pg_is_in_recovery() as in_recovery`,
		func(rows *sql.Rows) (state serverState, err error) {
			var commitWait float64
			var version, replayWait string
			err = rows.Scan(&s.Primary, &s.ReceiverPID, &state.awaitsWAL,
				&state.inserted, &state.flushed, &state.segment, &state.received, &state.replayed,
				&state.receivedTimeline, &state.minRecoveryTimeline, &state.checkpointTimeline,
				&s.SyncNames, &s.ArchiveMode, &version, &state.maxSenders, &s.CheckpointerPID, &state.checkpointerSleeps,
				&s.PendingRestart, &commitWait, &s.AwaitsDisk, &s.AwaitsLWLock, &s.HasClients,
				&s.ReceiverSilent, &replayWait)
			s.Version.Maj, s.Version.Min, _ = conf.ParseVersion(version) // otherwise it is unknown
			s.ReceiverUp = s.ReceiverPID != 0
			s.CommitWait = fromSeconds(commitWait)
			s.ReplayWait = classifyReplayWait(replayWait)
			s.Connecting = !s.ReceiverUp && strings.HasSuffix(replayWait, ":RecoveryWalStream")
			return state, err
		})
}

// addUpstream sets what a standby knows about its upstream. A WAL receiver that has received no message yet shows its
// start time as both last_msg_send_time and last_msg_receipt_time (WalReceiverMain in walreceiver.c).
func addUpstream(ctx context.Context, q querier, s *postgresql.Sample) error {
	_, err := queryRows(ctx, q, `
		select (select extract(epoch from clock_timestamp() - last_msg_receipt_time)::float8 from pg_stat_wal_receiver
				where last_msg_receipt_time <> last_msg_send_time),
			extract(epoch from current_setting('wal_receiver_timeout')::interval)::float8,
			extract(epoch from pg_last_xact_replay_timestamp())::float8`,
		func(rows *sql.Rows) (struct{}, error) {
			var silence, lastCommit sql.NullFloat64
			var timeout float64
			err := rows.Scan(&silence, &timeout, &lastCommit)
			s.ReceiverHeard = silence.Valid
			s.ReceiverSilence = fromSeconds(max(silence.Float64, 0))
			s.ReceiverTimeout = fromSeconds(timeout)
			if lastCommit.Valid {
				s.LastCommit = time.Unix(int64(lastCommit.Float64), 0).UTC()
			}
			return struct{}{}, err
		})
	return err
}

func queryStandbys(ctx context.Context, q querier) ([]postgresql.ReplicationRow, error) {
	return queryRows(ctx, q, `
		select coalesce(application_name, ''), coalesce(sender.state, ''), coalesce(sync_state, ''),
			sent_lsn::text, flush_lsn::text, replay_lsn::text,
			coalesce(extract(epoch from flush_lag), 0)::float8, coalesce(extract(epoch from replay_lag), 0)::float8, pid,
			coalesce((select min(slot_name) from pg_get_replication_slots() where active_pid = pid and not temporary), ''),
			coalesce(wait_event_type = 'LWLock', false)
		from pg_stat_get_activity(null) join pg_stat_get_wal_senders() as sender using (pid) order by 1, pid`,
		func(rows *sql.Rows) (r postgresql.ReplicationRow, err error) {
			var sent, flush, replay nullLSN
			var flushLag, replayLag float64
			err = rows.Scan(&r.ApplicationName, &r.State, &r.SyncState, &sent, &flush, &replay,
				&flushLag, &replayLag, &r.PID, &r.Slot, &r.AwaitsLWLock)
			r.Sent = sent.lsn
			r.Flush = flush.lsn
			r.Replay = replay.lsn
			r.FlushDelay = fromSeconds(flushLag)
			r.ReplayDelay = fromSeconds(replayLag)
			return r, err
		})
}

// constants has the values that were read once on a connection. Only a restart changes them, which ends the connection.
type constants struct {
	conn        *connection
	systemID    string
	segmentSize uint64
	limits      map[string]int
}

// addTo sets Sample.ServerSystemID, Sample.SegmentSize and Sample.Limits.
func (c *constants) addTo(ctx context.Context, conn *connection, s *postgresql.Sample) error {
	if c.conn != conn {
		read, err := queryConstants(ctx, conn)
		if err != nil {
			return err
		}
		*c = read
	}
	s.ServerSystemID = c.systemID
	s.SegmentSize = c.segmentSize
	s.Limits = c.limits
	return nil
}

func queryConstants(ctx context.Context, conn *connection) (constants, error) {
	c, err := queryRow(ctx, conn,
		"select system_identifier::text, bytes_per_wal_segment from pg_control_system(), pg_control_init()",
		func(rows *sql.Rows) (c constants, err error) {
			err = rows.Scan(&c.systemID, &c.segmentSize)
			return c, err
		})
	if err != nil {
		return constants{}, err
	}
	if c.limits, err = queryLimits(ctx, conn); err != nil {
		return constants{}, err
	}
	c.conn = conn
	return c, nil
}

// queryLimits returns the values in effect of cluster.StandbyMinimums.
func queryLimits(ctx context.Context, q querier) (map[string]int, error) {
	settings, err := queryMap(ctx, q, "select name, setting from pg_show_all_settings() where name like 'max%'")
	if err != nil {
		return nil, err
	}
	limits := map[string]int{}
	for _, name := range cluster.StandbyMinimums() {
		if limits[name], err = strconv.Atoi(settings[name]); err != nil {
			return nil, fmt.Errorf("parse %s: %w", name, err)
		}
	}
	return limits, nil
}

// querySlotPositions returns Sample.SlotPositions. A slot can be ahead of the primary for two reasons:
// both instances had received the beginning of a record, which the promotion then discarded, or the
// primary has lost WAL. The primary's own position is read after the slots.
func querySlotPositions(ctx context.Context, q querier) (map[string]wal.LSN, error) {
	slots, err := queryMap(ctx, q, `
		select slot_name, case when restart_lsn <= pg_current_wal_flush_lsn() then restart_lsn::text else '0/0' end
		from pg_get_replication_slots()
		where slot_type = 'physical' and not temporary and restart_lsn is not null and not pg_is_in_recovery()`)
	if err != nil {
		return nil, err
	}
	positions := map[string]wal.LSN{}
	for name, text := range slots {
		if positions[name], err = wal.ParseLSN(text); err != nil {
			return nil, err
		}
	}
	return positions, nil
}

// nullLSN scans a nullable pg_lsn that was cast to text. lsn is 0 for NULL.
type nullLSN struct {
	lsn   wal.LSN
	valid bool
}

// Scan implements sql.Scanner.
func (n *nullLSN) Scan(value any) (err error) {
	var text sql.NullString
	if err := text.Scan(value); err != nil {
		return err
	}
	*n = nullLSN{valid: text.Valid}
	if text.Valid {
		n.lsn, err = wal.ParseLSN(text.String)
	}
	return err
}

func fromSeconds(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }
