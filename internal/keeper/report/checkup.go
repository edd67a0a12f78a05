package report

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
)

const (
	checkupInterval = time.Minute
	// checkupRetryInterval follows a checkup that the instance didn't answer, or that has found a problem whose repair
	// "stolonctl status" should show at once. It also follows a change of the parameters, so that the checkup doesn't
	// coincide with the reload, or with the change of master that has caused it.
	checkupRetryInterval = 5 * time.Second
	// checkupPollInterval is how soon a new postmaster gets a checkup. It may have loaded other collation libraries.
	checkupPollInterval = time.Second
)

// RunCheckups periodically collects the facts that "stolonctl doctor" evaluates. The next heartbeat publishes them.
func (r *Reporter) RunCheckups(ctx context.Context) {
	var failovers int64
	var sizes cluster.Sizes
	var measured sizesMeasurement
	var dueAt mono.Time
	var checkedPID int
	var checkedPrimary bool
	var parameters map[string]string
	var asides []cluster.Aside
	var hadAsides bool
	var collations map[string]string // the last known ones; an election needs them after the master has failed
	var commitGuard bool             // the same, for what stolonctl says about that election

	for mono.Sleep(ctx, checkupPollInterval) {
		failovers = r.recordEmptiedTables(ctx, failovers)

		now := r.opts.Clock()
		report := r.opts.Snapshots.Load().Instance
		if report.Queried && !maps.Equal(report.FileParameters, parameters) {
			parameters = report.FileParameters
			dueAt = min(dueAt, now.Add(checkupRetryInterval))
		}
		volumes := r.opts.Disks.Volumes()
		if measured.isOutdated(now, volumes) {
			dueAt = min(dueAt, now.Add(checkupRetryInterval))
		}

		restarted := report.Queried && report.PID != checkedPID
		promoted := report.Queried && report.Primary && !checkedPrimary // some facts exist only on a primary
		if restarted || promoted {
			checkedPID, checkedPrimary = report.PID, report.Primary
		} else if now < dueAt && report.HasAsides == hadAsides {
			continue
		}
		measure := measured.isDue(now, volumes)

		checkupCtx, cancel := r.opts.Snapshots.Cluster().WithRequestTimeout(ctx)
		checkup, err := r.opts.Checkup(checkupCtx, measure)
		timedOut := checkupCtx.Err() != nil
		cancel()
		if ctx.Err() != nil {
			return
		}
		if measure && (err == nil || timedOut) {
			measured = measured.next(now, r.opts.Clock.Since(now), volumes, err != nil)
			r.logFirstTimeout(measured)
		}

		if err != nil {
			r.opts.Log.Debug("the instance did not answer the checkup", zap.Error(err))
			dueAt = r.opts.Clock().Add(checkupRetryInterval)
			checkup.Collations = collations
			checkup.CommitGuard = commitGuard
		} else {
			if measure {
				sizes = checkup.Sizes
			}
			checkup.Sizes = sizes
			collations = checkup.Collations
			commitGuard = checkup.CommitGuard
			dueAt = now.Add(checkupInterval)
			if len(checkup.StoppedSubscriptions) > 0 {
				dueAt = now.Add(checkupRetryInterval)
			}
		}

		if hadAsides = report.HasAsides; hadAsides {
			checkup.Asides = r.describeAsides(ctx, asides)
		}
		asides = checkup.Asides

		checkup.Time = cluster.Published(time.Now())
		checkup.SuperuserAuth = string(r.opts.Setup.Superuser.Method)
		checkup.ReplicationAuth = string(r.opts.Setup.Replication.Method)
		checkup.ResyncWithoutAside = r.opts.ResyncWithoutAside
		r.lastCheckup.Set(&checkup)
		r.opts.Changed.Notify()
	}
}

func (r *Reporter) logFirstTimeout(measured sizesMeasurement) {
	if measured.timeouts == 1 {
		r.opts.Log.Warn("measuring the databases has timed out, so warnings of low space may be missing; retrying")
	}
}

// currentCheckup returns the latest checkup with the current volumes and slots, or nil before the first.
func (r *Reporter) currentCheckup(s snapshot.Snapshot) *cluster.Checkup {
	latest := r.lastCheckup.Get()
	if latest == nil {
		return nil
	}

	checkup := *latest
	checkup.Volumes = r.opts.Disks.Volumes()
	if s.Instance.Queried {
		checkup.RetainingSlots = r.opts.Slots().Retaining(cluster.WALVolume(checkup.Volumes))
	}
	return &checkup
}

// describeAsides returns the directories that were set aside. It measures only those that are not in its previous
// result, because they don't change.
func (r *Reporter) describeAsides(ctx context.Context, previous []cluster.Aside) []cluster.Aside {
	found, err := r.opts.DataDirectory.Asides(ctx)
	if err != nil {
		r.opts.Log.Debug("cannot list the old data directories", zap.Error(err))
		return previous
	}

	var asides []cluster.Aside
	for _, dir := range found {
		if dir.PartlyRemoved {
			continue
		}
		note := state.DecodeAsideNote(dir.Note)
		path := filepath.Join(r.opts.Setup.DataDir, dir.Name)
		aside := cluster.Aside{Path: path, Timeline: note.Timeline, Position: note.Position}
		isSame := func(a cluster.Aside) bool { return a.Path == path && a.Position == aside.Position }
		if i := slices.IndexFunc(previous, isSame); i >= 0 {
			aside.Size = previous[i].Size
		} else if aside.Size, err = r.opts.AsideSize(ctx, dir.Name); err != nil {
			return previous // the keeper is stopping
		}
		asides = append(asides, aside)
	}
	return asides
}
