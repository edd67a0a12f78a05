package archive

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/archive/policy"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

const (
	// archiveTimeout bounds one attempt to archive a file.
	archiveTimeout = 5 * time.Minute
	// maxBackoff is the longest delay between failed attempts.
	maxBackoff = 8 * time.Second
)

var (
	errNoCommand  = errors.New("archive_command is empty")
	errNoArchiver = errors.New("archive_library works only in a primary; switch over to this keeper")
)

// drainer archives spooled files, one at a time. It is not safe for concurrent use.
type drainer struct {
	*Archiver
	retryState

	ambiguous    map[uint64]bool // by timeline
	ambiguousFor string          // the master under which that was read
}

// retryState is what a drainer remembers of failed attempts. It is reset when no file is due.
type retryState struct {
	// failed has the files whose last attempt has failed. The others go first, so that a file which the archive
	// refuses blocks no other.
	failed  map[string]bool
	failure error // of the last attempt
	backoff mono.Backoff
	retryAt mono.Time // by Transitions.Clock
}

// drain archives files until none is due or an attempt fails.
func (d *drainer) drain(ctx context.Context) error {
	for ctx.Err() == nil {
		// Each file is judged again, because the master may have changed during the previous one.
		s := d.opts.State()
		if s.Data == nil {
			return nil
		}
		due, err := d.sweep(ctx, s)
		if err != nil {
			return err
		}
		if len(due) == 0 {
			d.retryState = retryState{}
		}
		d.updateStatus(func(status *cluster.ArchiveStatus) {
			status.Spooled = len(due)
			status.Failure = ""
			if d.failure != nil {
				status.Failure = d.failure.Error()
			}
		})
		if len(due) == 0 || d.opts.Transitions.Clock() < d.retryAt {
			return d.failure
		}

		archive, err := d.method(s)
		if err != nil {
			d.fail(err)
			continue
		}
		f, claimed, err := d.claim(ctx, s, due)
		if err != nil || !claimed {
			return err
		}
		if err := d.attempt(ctx, s, f, archive); err != nil {
			d.failed[f.Name] = true
			d.fail(err)
			continue
		}
		d.opts.Transitions.Logger.Info("spooled WAL file archived", zap.String("file", f.Name))
		d.failure = nil
		d.backoff.Reset()
	}
	return ctx.Err()
}

// fail records a failed attempt, and schedules the next one.
func (d *drainer) fail(err error) {
	d.failure = err
	d.backoff.Min, d.backoff.Max = interval, maxBackoff
	d.retryAt = d.opts.Transitions.Clock().Add(d.backoff.Next())
}

// sweep records the archived files in the ledger, releases this keeper's claim, and removes the files that aren't
// needed any more. It returns those that are due.
func (d *drainer) sweep(ctx context.Context, s State) ([]policy.Spooled, error) {
	spool := spoolOf(d.opts.DataDir, s.Data.Cluster.UID)
	spooled, err := spool.list()
	if err != nil {
		return nil, err
	}
	ledger, err := d.ledger.get(ctx, s.Data.Cluster.UID)
	if err != nil {
		return nil, err
	}
	survivor, err := d.survivor(ctx, s, spooled)
	if err != nil {
		return nil, err
	}

	var due, archived, obsolete []policy.Spooled
	for _, f := range spooled {
		switch verdict := policy.Judge(f, ledger, survivor); {
		case verdict == policy.Discard || !s.archives(): // PostgreSQL, too, drops its backlog without archive_mode
			obsolete = append(obsolete, f)
		case verdict == policy.Due && f.Status == wal.Done:
			archived = append(archived, f)
		case verdict == policy.Due:
			due = append(due, f)
		}
	}

	err = d.ledger.update(ctx, s, func(l policy.Ledger) policy.Ledger {
		for _, f := range archived {
			l = l.With(f.File)
		}
		return l.WithClaim(d.opts.KeeperUID, "")
	})
	if err != nil {
		return nil, err
	}
	for _, f := range slices.Concat(archived, obsolete) {
		if err := spool.remove(f); err != nil {
			return nil, err
		}
	}
	return due, nil
}

// survivor returns the surviving history, as far as it is needed to judge the spooled files.
func (d *drainer) survivor(ctx context.Context, s State, spooled []policy.Spooled) (policy.Survivor, error) {
	master := s.routed()
	if master == nil {
		return policy.Survivor{}, nil
	}
	isPrimary := s.Sample != nil && s.Sample.Primary
	onMasterTimeline := s.Sample != nil && s.Sample.TimelineID == master.Status.TimelineID
	survivor := policy.Survivor{
		Branch:   wal.Branch{Timeline: master.Status.TimelineID, Position: master.Status.XLogPos},
		DB:       master.UID,
		Local:    s.isMaster() && isPrimary && onMasterTimeline,
		External: s.isStandbyCluster(),
	}
	history := master.Status.TimelinesHistory // only its last lines
	if onMasterTimeline && s.source() == master.UID {
		history = s.Sample.History
	}
	for _, h := range history {
		survivor.History = append(survivor.History, wal.HistoryEntry{Timeline: h.TimelineID, SwitchPoint: h.SwitchPoint})
	}

	if d.ambiguousFor != master.UID {
		d.ambiguous = map[uint64]bool{}
		d.ambiguousFor = master.UID
	}
	for _, f := range spooled {
		if _, known := d.ambiguous[f.Timeline]; known || f.Timeline >= survivor.Timeline {
			continue
		}
		ambiguous, err := d.opts.Ambiguous(ctx, s.Data.Cluster.UID, f.Timeline)
		if err != nil {
			return policy.Survivor{}, err
		}
		d.ambiguous[f.Timeline] = ambiguous
	}
	survivor.Ambiguous = d.ambiguous
	return survivor, nil
}

// archiveFunc archives the file at path.
type archiveFunc func(ctx context.Context, path string) error

// method returns how this keeper can archive a file now.
func (d *drainer) method(s State) (archiveFunc, error) {
	library := s.parameter("archive_library")
	command := s.parameter(conf.ArchiveCommand)
	switch {
	case library != "" && !s.hasArchiver():
		return nil, errNoArchiver
	case library != "":
		return d.opts.WAL.Resubmit, nil
	case command == "":
		return nil, errNoCommand
	}
	return func(ctx context.Context, path string) error { return d.opts.WAL.RunCommand(ctx, command, path) }, nil
}

// claim picks one of the due files that no other healthy keeper is archiving. Its write to the store succeeds only
// if the cluster data by which the file was judged is still current.
func (d *drainer) claim(ctx context.Context, s State, due []policy.Spooled) (f policy.Spooled, ok bool, err error) {
	untried := slices.DeleteFunc(slices.Clone(due), func(f policy.Spooled) bool { return d.failed[f.Name] })
	if len(untried) == len(due) || len(untried) == 0 {
		d.failed = map[string]bool{}
		untried = due
	}

	err = d.ledger.update(ctx, s, func(l policy.Ledger) policy.Ledger {
		taken := map[string]bool{}
		for uid, name := range l.Claims {
			if k := s.Data.Keepers[uid]; uid != d.opts.KeeperUID && k != nil && k.Status.Healthy {
				taken[name] = true
			}
		}
		i := slices.IndexFunc(untried, func(f policy.Spooled) bool { return !taken[f.Name] && !l.Has(f.File) })
		ok = i >= 0
		if !ok {
			return l
		}
		f = untried[i]
		return l.WithClaim(d.opts.KeeperUID, f.Name)
	})
	return f, ok, err
}

// attempt archives one file, and records in the spool that it has.
func (d *drainer) attempt(ctx context.Context, s State, f policy.Spooled, archive archiveFunc) error {
	ctx, cancel := context.WithTimeout(ctx, archiveTimeout)
	defer cancel()
	spool := spoolOf(d.opts.DataDir, s.Data.Cluster.UID)
	if err := spool.setStatus(f, wal.Ready); err != nil {
		return err
	}
	if err := archive(ctx, spool.path(f)); err != nil {
		return err // the status stays, as in pg_wal: the file is due
	}
	return spool.setStatus(f, wal.Done)
}
