package ctl

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/report"
	"stolon/internal/store"
)

const (
	// reinitLimit is how long "reinit" waits until another standby has taken the place of the one
	// that will be copied.
	reinitLimit = 30 * time.Second
	// progressEvery is how often the progress of a copy is printed.
	progressEvery = 10 * time.Second
)

func (c *ctl) reinit() *cobra.Command {
	var yes, force, last bool
	cmd := &cobra.Command{
		Use:   "reinit <keeper uid>",
		Short: "replace a standby's data with a new copy of the master's",
		RunE: c.with(1, func(st *store.Client, args []string) error {
			if len(args) == 0 {
				return errors.New(`keeper uid required; "stolonctl status" lists the keepers`)
			}
			p, err := c.lookNow(st)
			if err != nil {
				return err
			}
			what, err := planReinit(p, args[0], force)
			if err != nil {
				return fmt.Errorf("not copied: %w", err)
			}
			if last {
				what += withoutStandby(p, args[0])
			}
			fmt.Fprintln(c.stdout, what)
			if !yes && c.interactive() {
				if ok, err := c.confirm(); err != nil || !ok {
					return err
				}
			}
			return c.runReinit(st, p.State.Data, args[0], last)
		}),
	}
	cmd.ValidArgsFunction = c.keeperNames(standbyKeeper)
	cmd.Flags().BoolVar(&force, "force", false, "copy even if there seems to be no space beside the old data, for a keeper with --resync-without-aside")
	cmd.Flags().BoolVar(&last, "last-standby", false, "copy even if no other standby could take over from the master until the copy is complete")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation (asked only on a terminal)")
	return cmd
}

// planReinit describes the copy in a sentence, or returns why it is impossible. Whether another
// standby could take over in the meantime is up to the leading sentinel.
func planReinit(p picture, uid string, force bool) (string, error) {
	db := p.State.Data.DBOf(uid)
	from := p.Report.Master
	switch {
	case p.Broken != nil:
		return "", p.Broken
	case p.Report.Paused != nil:
		return "", errors.New(cluster.PausedBy(p.Report.Paused.By))
	case p.State.Data.Keepers[uid] == nil:
		return "", errors.New(`this keeper doesn't exist; "stolonctl status" lists the keepers`)
	case from == "":
		return "", errors.New("the cluster has no master to copy from; see \"stolonctl status\"")
	case uid == from:
		return "", fmt.Errorf(`keeper %s has the master; run "stolonctl switchover" first`, uid)
	case db == nil:
		return "", fmt.Errorf("keeper %s has no PostgreSQL; it gets a copy automatically when it becomes a standby", uid)
	case !p.State.Keepers[uid].Features.Has(cluster.Copying):
		return "", fmt.Errorf("keeper %s is not running, or its version doesn't support this; start or upgrade it", uid)
	case !p.State.Sentinels[p.Leader].Features.Has(cluster.Copying):
		return "", errors.New("no sentinel is leading, or its version doesn't support this; start or upgrade the sentinels")
	}
	size := "of unknown size"
	if c := p.State.Keepers[from].Checkup; c != nil && c.DataSize > 0 {
		size = report.Bytes(uint64(c.DataSize))
		if own := p.State.Keepers[uid].Checkup; !force && own != nil && len(own.Volumes) > 0 && own.Volumes[0].Free < uint64(c.DataSize) {
			return "", fmt.Errorf("the copy needs %s beside the old data, but keeper %s has only %s free; free space, or use --force if the keeper runs with --resync-without-aside",
				size, uid, report.Bytes(own.Volumes[0].Free))
		}
	}
	return fmt.Sprintf("%s: PostgreSQL stops and gets a new copy of the data of %s (%s). The old data is kept until the standby streams, or longer if it may have commits that the cluster lacks.", uid, from, size), nil
}

// withoutStandby returns a warning about the time during the copy in which no standby is left, or
// "" if another standby is streaming.
func withoutStandby(p picture, uid string) string {
	for _, k := range p.Report.Keepers {
		if k.UID != uid && k.Role == report.Standby && k.State == report.Streaming && k.Priority > 0 {
			return ""
		}
	}
	text := fmt.Sprintf("\nUntil the copy is complete, no keeper can take over from %s.", p.Report.Master)
	if set := p.State.Data.Cluster.Spec.Settings(); set.Synchronous() && set.MinSynchronousStandbys > 0 {
		text += " ALL WRITES WAIT FOR THE COPY, because minSynchronousStandbys is " + strconv.Itoa(int(set.MinSynchronousStandbys)) + "."
	}
	return text
}

// runReinit requests the copy and returns when the standby streams.
func (c *ctl) runReinit(st *store.Client, cd *cluster.ClusterData, uid string, last bool) error {
	began := c.now()
	if err := c.recordAct(st, event.ReinitRequested, uid); err != nil {
		return err
	}
	ctx, restore := c.signals()
	defer restore()
	db := cd.DBOf(uid)
	outcome, err := c.askReinit(ctx, st, cluster.Operation{ID: c.newUID(), Kind: cluster.OpReinit, Target: cd.TargetOf(db), Args: cluster.OperationArgs{LastStandby: last}})
	if err != nil {
		return fmt.Errorf("not copied: %w", err)
	}
	if outcome.State != cluster.OperationSucceeded {
		return fmt.Errorf("not copied: %s", cluster.Printable(outcome.Reason))
	}
	if err := c.followCopy(ctx, st, uid, outcome.DBUID); err != nil {
		return err
	}
	fmt.Fprintf(c.stdout, "%s: copied in %.1f s\n", uid, c.now().Sub(began).Seconds())
	return nil
}

// askReinit sends the request to the leading sentinel and returns its answer.
func (c *ctl) askReinit(ctx context.Context, st *store.Client, op cluster.Operation) (o *cluster.Result, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, reinitLimit, fmt.Errorf(`no other standby has taken its place within %s; see "stolonctl status"`, reinitLimit))
	defer cancel()
	err = await(ctx, st, op, func(p store.Progress) bool {
		o = p.Result
		return o != nil
	})
	return o, err
}

// followCopy prints the progress of the copy until the DB streams.
func (c *ctl) followCopy(ctx context.Context, st *store.Client, uid, db string) error {
	var told report.KeeperState
	var toldAt time.Time
	for range st.Watch(ctx, st.KeeperKey(uid)) {
		p, err := c.lookNow(st)
		if err != nil {
			continue
		}
		if p.State.Data.DBs[db] == nil {
			return fmt.Errorf(`the copy was given up, because keeper %s was given another task; see "stolonctl status"`, uid)
		}
		for _, k := range p.Report.Keepers {
			switch {
			case k.UID != uid:
			case k.State == report.Streaming || k.State == report.Running: // it may have been elected in the meantime
				return nil
			case k.State != told || k.Detail != "" && time.Since(toldAt) > progressEvery:
				told, toldAt = k.State, time.Now()
				fmt.Fprintln(c.stderr, strings.TrimSpace(fmt.Sprintf("%s: %s %s", uid, k.State, cluster.Printable(k.Detail))))
			}
		}
	}
	return errors.New(`interrupted; the copy continues, and "stolonctl status" shows its progress`)
}
