package ctl

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
	"stolon/internal/status/live"
)

const (
	// reinitTimeout is how long "reinit" waits until another standby has taken the place of its target.
	reinitTimeout = 30 * time.Second
	// progressInterval is how often the progress of a base backup is printed.
	progressInterval = 10 * time.Second
)

type reinitOptions struct {
	force       bool
	lastStandby bool
}

func newReinitCommand(e *env) *cobra.Command {
	o := &reinitOptions{}
	cmd := &cobra.Command{
		Use:               "reinit <keeper uid>",
		SuggestFor:        []string{"resync"},
		Short:             "replace a standby's data with a new copy of the master's",
		Example:           examples("stolonctl reinit keeper1", "stolonctl reinit --last-standby keeper1"),
		ValidArgsFunction: keeperNames(e, exceptMaster),
		RunE:              e.withStore(1, o.run),
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.force, "force", false,
		"copy even if there seems to be no space beside the old data, for a keeper with --resync-without-aside")
	flags.BoolVar(&o.lastStandby, "last-standby", false,
		"copy even if no other standby could take over from the master until the copy is complete")
	flags.BoolVarP(&e.yes, "yes", "y", false, yesOnTerminalUsage)
	return cmd
}

func (o *reinitOptions) run(e *env, args []string) error {
	uid, err := keeperArg(args)
	if err != nil {
		return err
	}
	s, err := e.loadSnapshot()
	if err != nil {
		return err
	}
	if err := o.validate(s, uid); err != nil {
		return fmt.Errorf("not copied: %w", err)
	}

	size := "of unknown size"
	if bytes := masterDataSize(s); bytes > 0 {
		size = status.FormatBytes(bytes)
	}
	oldData := "The old data is kept until the standby streams, or longer if it may have commits that the cluster lacks."
	if o.force {
		oldData += " But if there is no space for both, a keeper with --resync-without-aside DELETES IT FIRST."
	}
	summary := fmt.Sprintf("%s: PostgreSQL stops and gets a new copy of the data of %s (%s). %s Replication slots that "+
		"you have created on this standby are lost.", uid, s.Status.Master, size, oldData)
	if o.lastStandby {
		summary += lastStandbyWarning(s, uid)
	}

	op := e.newOperation(cluster.OpReinit, s.State.Data.TargetOf(s.State.Data.DBOf(uid)))
	op.Args.LastStandby = o.lastStandby
	return e.runPlan(actionPlan{
		summary: summary,
		prompt:  promptOnTerminal,
		apply:   func() error { return reinit(e, op) },
	})
}

// validate returns why the keeper can't get a new base backup. The leading sentinel decides whether another standby
// could take over in the meantime.
func (o *reinitOptions) validate(s live.Snapshot, uid string) error {
	switch {
	case s.Invalid != nil:
		return s.Invalid
	case s.State.Pause != nil:
		return pausedError(s.State.Pause)
	case s.State.Data.Keepers[uid] == nil:
		return errors.New("this keeper doesn't exist; " + keeperHint(s.State.Data, uid))
	case s.Status.Master == "":
		return errors.New(`the cluster has no master to copy from; see "stolonctl status"`)
	case s.Status.Master == uid:
		return hasMasterError(uid)
	case s.State.Data.DBOf(uid) == nil:
		return fmt.Errorf("keeper %s has no PostgreSQL; it gets a copy automatically when it becomes a standby", uid)
	case !s.State.Keepers[uid].Protocol.IsExtended():
		return unsupportedKeeperError(uid)
	case !s.State.Sentinels[s.Leader].Protocol.IsExtended():
		return errUnsupportedLeader
	}

	checkup := s.State.Keepers[uid].Checkup
	if o.force || checkup == nil || len(checkup.Volumes) == 0 {
		return nil
	}
	if needed, free := masterDataSize(s), checkup.Volumes[0].Free; free < needed {
		return fmt.Errorf("the copy needs %s beside the old data, but keeper %s has only %s free; free space, or use "+
			"--force if the keeper runs with --resync-without-aside", status.FormatBytes(needed), uid, status.FormatBytes(free))
	}
	return nil
}

// masterDataSize returns the size of a base backup in bytes, or 0 if it is unknown.
func masterDataSize(s live.Snapshot) uint64 {
	checkup := s.State.Keepers[s.Status.Master].Checkup
	if checkup == nil {
		return 0
	}
	return uint64(max(checkup.DataSize, 0))
}

// lastStandbyWarning describes the time during which no standby is left; "" if another standby is streaming.
func lastStandbyWarning(s live.Snapshot, uid string) string {
	for _, k := range s.Status.Keepers {
		canTakeOver := k.Role == status.Standby && k.State == status.Streaming && k.Priority > 0
		if k.UID != uid && canTakeOver {
			return ""
		}
	}

	text := fmt.Sprintf("\nUntil the copy is complete, no keeper can take over from %s.", s.Status.Master)
	if settings := s.State.Data.Cluster.Spec.Settings(); settings.Synchronous() && settings.MinSynchronousStandbys > 0 {
		text += fmt.Sprintf(" ALL WRITES WAIT FOR THE COPY, because minSynchronousStandbys is %d.",
			settings.MinSynchronousStandbys)
	}
	return text
}

// reinit submits the operation and returns when the new standby streams.
func reinit(e *env, op cluster.Operation) error {
	start := e.Now()
	progress, err := e.execute(execution{
		op:         op,
		history:    event.ReinitRequested,
		timeout:    reinitTimeout,
		timeoutErr: fmt.Errorf(`no other standby has taken its place within %s; see "stolonctl status"`, reinitTimeout),
	})
	if err != nil {
		return fmt.Errorf("not copied: %w", err)
	}
	result := progress.Result
	if result.State != cluster.OperationSucceeded {
		return fmt.Errorf("not copied: %s", cluster.Printable(result.Reason))
	}

	k, err := followBaseBackup(e, op.Target.KeeperUID, result.DBUID)
	if err != nil {
		return err
	}
	e.printf("%s: copied in %.1f s%s\n", op.Target.KeeperUID, e.Now().Sub(start).Seconds(), lagNote(k))
	return e.verifyCommits(reinitTimeout)
}

// followBaseBackup prints the keeper's progress until its new DB streams, and returns its state then.
func followBaseBackup(e *env, uid, dbUID string) (status.Keeper, error) {
	ctx, stop := e.Signals()
	defer stop()

	var printedState status.KeeperState
	var printedAt time.Time
	for range e.store.WatchKeepers(ctx) {
		s, err := e.loadSnapshot()
		if err != nil {
			continue
		}
		if s.State.Data.DBs[dbUID] == nil {
			return status.Keeper{}, fmt.Errorf(
				`the copy was abandoned, because keeper %s was given another task; see "stolonctl status"`, uid)
		}
		k := s.Status.Keeper(uid)
		if k.UID == "" {
			continue
		}
		if k.IsServing() {
			return k, nil
		}

		detailDue := k.Detail != "" && time.Since(printedAt) > progressInterval
		if k.State != printedState || detailDue {
			printedState, printedAt = k.State, time.Now()
			e.notef("%s\n", strings.TrimSpace(fmt.Sprintf("%s: %s %s", uid, k.State, cluster.Printable(k.Detail))))
		}
	}
	return status.Keeper{}, errors.New(`interrupted; the copy continues, and "stolonctl status" shows its progress`)
}
