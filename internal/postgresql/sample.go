package postgresql

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

var errNotServing = errors.New("PostgreSQL is starting up or shutting down")

// Sample asks the running instance for everything that is reported. It needs
// nothing but the superuser's own connection: a primary that has no wal sender
// left is a healthy one.
func (i *Instance) Sample(ctx context.Context) (Sample, error) {
	// Asking one that starts or stops would only fill its log with refusals; it
	// listens before it says that it starts.
	if file, err := readPostmasterFile(i.o.DataDir); err == nil && file.pid != 0 && file.status != "ready" {
		return Sample{}, errNotServing
	}
	var s Sample
	err := i.ask(ctx, i.sampleSession, func(ctx context.Context, _ *sql.Conn) error {
		c := planned{i.sampleSession}
		state, err := queryState(ctx, c)
		if err != nil {
			return err
		}
		if s, err = i.completeSample(state); err != nil {
			return err
		}
		if s.Standbys, err = queryStandbys(ctx, c); err != nil {
			return err
		}
		if s.Flushed, err = queryFlushed(ctx, c); err != nil {
			return err
		}
		s.SenderExited = i.senders.end(s.Standbys)
		s.FileParameters, err = queryFileParameters(ctx, c)
		return err
	})
	if err != nil {
		return Sample{}, fmt.Errorf("sample: %w", err)
	}
	return s, nil
}

// state is the answer to the first question.
type state struct {
	inRecovery         bool
	systemID           string
	segmentSize        uint64
	inserted, flushed  sql.NullString // primary
	segment            sql.NullString // primary: name of the segment being written
	received, replayed sql.NullString // standby
	receivedTimeline   uint64         // standby: 0 when nothing is being received
	minRecoveryEnd     uint64         // standby: timeline up to which it must recover
	checkpointTimeline uint64
	receiver           int  // standby: process of the WAL receiver that streams; 0: none
	awaitsWAL          bool // standby: replay waits for WAL that isn't there
	// What is asked first was true first: with no receiver, then awaitsWAL, then
	// the position replayed, that position is the end.
	syncNames      string
	archiveMode    string
	pendingRestart bool
	commitWait     float64 // seconds
}

// startupAwaitsWAL is the condition on pg_stat_activity for Sample.AwaitsWAL.
const startupAwaitsWAL = `backend_type = 'startup'
	and wait_event in ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream')`

func queryState(ctx context.Context, c asker) (state, error) {
	rows, err := queryRows(ctx, c, `
		select pg_is_in_recovery(),
			(select system_identifier::text from pg_control_system()),
			(select bytes_per_wal_segment from pg_control_init()),
			coalesce((select pid from pg_stat_wal_receiver where status = 'streaming'), 0),
			exists (select 1 from pg_stat_activity where `+startupAwaitsWAL+`),
			case when not pg_is_in_recovery() then pg_current_wal_insert_lsn()::text end,
			case when not pg_is_in_recovery() then pg_current_wal_flush_lsn()::text end,
			case when not pg_is_in_recovery() then pg_walfile_name(pg_current_wal_flush_lsn()) end,
			pg_last_wal_receive_lsn()::text,
			pg_last_wal_replay_lsn()::text,
			coalesce((select received_tli from pg_stat_wal_receiver), 0),
			coalesce((select min_recovery_end_timeline from pg_control_recovery()), 0),
			(select timeline_id from pg_control_checkpoint()),
			current_setting('synchronous_standby_names'),
			current_setting('archive_mode'),
			exists (select 1 from pg_settings where pending_restart),
			coalesce((select extract(epoch from clock_timestamp() - min(state_change)) from pg_stat_activity where wait_event = 'SyncRep'), 0)`,
		func(rows *sql.Rows) (state, error) {
			var s state
			return s, rows.Scan(&s.inRecovery, &s.systemID, &s.segmentSize, &s.receiver, &s.awaitsWAL, &s.inserted, &s.flushed, &s.segment, &s.received, &s.replayed,
				&s.receivedTimeline, &s.minRecoveryEnd, &s.checkpointTimeline, &s.syncNames, &s.archiveMode, &s.pendingRestart, &s.commitWait)
		})
	if err != nil {
		return state{}, err
	}
	return rows[0], nil // always one
}

// completeSample makes of the answer what can be told with the help of the files.
func (i *Instance) completeSample(st state) (Sample, error) {
	s := Sample{
		Primary:        !st.inRecovery,
		SystemID:       st.systemID,
		ReceiverUp:     st.receiver != 0,
		ReceiverPID:    st.receiver,
		ReceiverExited: i.receivers.processEnd(st.receiver),
		SyncNames:      st.syncNames,
		ArchiveMode:    st.archiveMode,
		PendingRestart: st.pendingRestart,
		CommitWait:     time.Duration(st.commitWait * float64(time.Second)),
	}
	files, err := readWALDir(i.walDir(), st.segmentSize)
	if err != nil {
		return Sample{}, err
	}
	s.OldestWAL, s.SegmentSize = files.oldestSegment(), st.segmentSize
	if s.Primary {
		if s.Position, err = wal.ParseLSN(st.flushed.String); err != nil {
			return Sample{}, err
		}
		inserted, err := wal.ParseLSN(st.inserted.String)
		if err != nil {
			return Sample{}, err
		}
		s.Replayed = i.records.flushed(i.sampleSession.conn, inserted, s.Position)
		if s.Unarchived, err = countUnarchived(i.walDir()); err != nil {
			return Sample{}, err
		}
		if s.TimelineID, _, err = wal.ParseSegmentName(st.segment.String, st.segmentSize); err != nil {
			return Sample{}, err
		}
	} else {
		var received wal.LSN
		if st.received.Valid {
			if received, err = wal.ParseLSN(st.received.String); err != nil {
				return Sample{}, err
			}
		}
		if st.replayed.Valid {
			if s.Replayed, err = wal.ParseLSN(st.replayed.String); err != nil {
				return Sample{}, err
			}
		}
		s.AwaitsWAL, s.Recovering = st.awaitsWAL, !st.received.Valid && !st.awaitsWAL
		if s.Position = max(received, s.Replayed); st.receiver == 0 && st.awaitsWAL {
			// What was received behind it is part of a record, whose rest will not come.
			s.Position = s.Replayed
		}
		inFiles, err := i.timelineInFiles(files, s.Position)
		if err != nil {
			return Sample{}, err
		}
		s.TimelineID = max(st.receivedTimeline, st.minRecoveryEnd, st.checkpointTimeline, inFiles)
		s.AtEnd = st.awaitsWAL && s.Replayed == s.Position && files.newestTimeline() <= s.TimelineID
	}
	s.History, err = i.readHistory(s.TimelineID)
	return s, err
}

func (i *Instance) walDir() string { return filepath.Join(i.o.DataDir, "pg_wal") }

// readHistory reads the history of a timeline; timeline 1 has none.
func (i *Instance) readHistory(timeline uint64) ([]cluster.TimelineHistory, error) {
	if timeline <= 1 {
		return nil, nil
	}
	entries, err := readHistory(i.walDir(), timeline)
	if err != nil {
		return nil, err
	}
	var out []cluster.TimelineHistory
	for _, e := range entries {
		out = append(out, cluster.TimelineHistory{TimelineID: e.Timeline, SwitchPoint: e.SwitchPoint, Reason: e.Reason})
	}
	return out, nil
}

func readHistory(walDir string, timeline uint64) ([]wal.HistoryEntry, error) {
	path := filepath.Join(walDir, wal.HistoryFileName(timeline))
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("history of timeline %d: %w", timeline, err)
	}
	entries, err := wal.ParseHistory(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return entries, nil
}

// timelineInFiles tells a standby's timeline from its WAL: the newest timeline
// that has a segment for the position and was begun before it. No function of
// PostgreSQL tells a standby's timeline while nothing is received, and
// pg_control learns of a new one only at the next restart point; a standby that
// has passed the switch would look as if it had written past the fork.
func (i *Instance) timelineInFiles(files walFiles, pos wal.LSN) (uint64, error) {
	if pos == 0 {
		return 0, nil
	}
	for _, timeline := range files.timelinesAt(pos - 1) {
		if timeline == 1 {
			return 1, nil
		}
		entries, err := readHistory(i.walDir(), timeline)
		if errors.Is(err, fs.ErrNotExist) {
			continue // not one that this server knows
		}
		if err != nil {
			return 0, err
		}
		if n := len(entries); n > 0 && entries[n-1].SwitchPoint < pos {
			return timeline, nil
		}
	}
	return 0, nil
}

// walFiles are the segments in a pg_wal directory.
type walFiles struct {
	names       []string
	segmentSize uint64
}

func readWALDir(dir string, segmentSize uint64) (walFiles, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return walFiles{}, err
	}
	files := walFiles{segmentSize: segmentSize}
	for _, e := range entries {
		if e.Type().IsRegular() && wal.IsSegmentName(e.Name()) {
			files.names = append(files.names, e.Name())
		}
	}
	return files, nil
}

// countUnarchived counts the files that PostgreSQL's archiver still has to archive.
// Its own statistics would be slower: PostgreSQL 13 and 14 write them to a file first.
func countUnarchived(walDir string) (int, error) {
	entries, err := os.ReadDir(filepath.Join(walDir, "archive_status"))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	n := 0
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".ready") {
			n++
		}
	}
	return n, err
}

// oldestSegment returns the name of the segment with the lowest position; "" without
// any.
func (f walFiles) oldestSegment() string {
	if len(f.names) == 0 {
		return ""
	}
	return slices.MinFunc(f.names, func(a, b string) int {
		return cmp.Or(cmp.Compare(wal.WithoutTimeline(a), wal.WithoutTimeline(b)), cmp.Compare(a, b))
	})
}

// newestTimeline returns the latest timeline that a segment belongs to.
func (f walFiles) newestTimeline() uint64 {
	newest := uint64(0)
	for _, name := range f.names {
		if timeline, err := strconv.ParseUint(name[:8], 16, 32); err == nil {
			newest = max(newest, timeline)
		}
	}
	return newest
}

// timelinesAt returns the timelines with a segment for the byte, newest first.
func (f walFiles) timelinesAt(pos wal.LSN) []uint64 {
	want := wal.WithoutTimeline(wal.SegmentName(1, pos, f.segmentSize))
	var out []uint64
	for _, name := range f.names {
		if wal.WithoutTimeline(name) == want {
			timeline, err := strconv.ParseUint(name[:8], 16, 32)
			if err == nil {
				out = append(out, timeline)
			}
		}
	}
	slices.Sort(out)
	slices.Reverse(out)
	return out
}

func queryStandbys(ctx context.Context, c asker) ([]ReplicationRow, error) {
	return queryRows(ctx, c, `
		select coalesce(application_name, ''), coalesce(state, ''), coalesce(sync_state, ''), coalesce(sent_lsn, '0/0')::text, coalesce(flush_lsn, '0/0')::text, coalesce(replay_lsn, '0/0')::text,
			coalesce(extract(epoch from flush_lag), 0)::float8, coalesce(extract(epoch from replay_lag), 0)::float8, pid,
			coalesce((select min(slot_name) from pg_replication_slots where active_pid = pid and not temporary), '')
		from pg_stat_replication order by 1, pid`,
		func(rows *sql.Rows) (ReplicationRow, error) {
			var r ReplicationRow
			var sent, flush, replay string
			var flushDelay, replayDelay float64
			if err := rows.Scan(&r.ApplicationName, &r.State, &r.SyncState, &sent, &flush, &replay, &flushDelay, &replayDelay, &r.PID, &r.Slot); err != nil {
				return r, err
			}
			r.FlushDelay, r.ReplayDelay = time.Duration(flushDelay*float64(time.Second)), time.Duration(replayDelay*float64(time.Second))
			var errs [3]error
			r.Sent, errs[0] = wal.ParseLSN(sent)
			r.Flush, errs[1] = wal.ParseLSN(flush)
			r.Replay, errs[2] = wal.ParseLSN(replay)
			return r, errors.Join(errs[:]...)
		})
}

// queryFlushed returns up to where the standbys of a primary have flushed. It is 0 for a slot that
// names a position beyond the primary's own, which is read after the slots. Either both had
// received the beginning of a record, which the promotion of this primary has dropped; or the
// primary has lost WAL.
func queryFlushed(ctx context.Context, c asker) (map[string]wal.LSN, error) {
	type slot struct {
		name string
		at   wal.LSN
	}
	slots, err := queryRows(ctx, c, `
		select slot_name, case when restart_lsn <= pg_current_wal_flush_lsn() then restart_lsn::text else '0/0' end
		from pg_replication_slots
		where slot_type = 'physical' and not temporary and restart_lsn is not null and not pg_is_in_recovery()`,
		func(rows *sql.Rows) (s slot, err error) {
			var at string
			if err := rows.Scan(&s.name, &at); err != nil {
				return s, err
			}
			s.at, err = wal.ParseLSN(at)
			return s, err
		})
	if err != nil {
		return nil, err
	}
	out := map[string]wal.LSN{}
	for _, s := range slots {
		out[s.name] = s.at
	}
	return out, nil
}

func queryFileParameters(ctx context.Context, c asker) (map[string]string, error) {
	type setting struct{ name, value string }
	settings, err := queryRows(ctx, c, `
		select name, setting from pg_file_settings
		where name is not null and setting is not null order by seqno`,
		func(rows *sql.Rows) (setting, error) {
			var s setting
			return s, rows.Scan(&s.name, &s.value)
		})
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, s := range settings { // later ones win
		out[s.name] = s.value
	}
	return out, nil
}

// queryRows returns all rows or an error: a list that a broken connection has cut short
// is useless.
func queryRows[T any](ctx context.Context, c asker, query string, scan func(*sql.Rows) (T, error)) ([]T, error) {
	rows, err := c.QueryContext(ctx, query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var out []T
	for rows.Next() {
		v, err := scan(rows)
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, rows.Err()
}
