package ctl

import (
	"errors"
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// checkLeader returns store.ErrOldLeader or store.ErrNoSentinel if no sentinel would execute an operation. Commands
// call it before they change anything.
func (e *env) checkLeader() error {
	ctx, cancel := e.requestContext()
	defer cancel()
	return e.store.CheckLeader(ctx)
}

// warnIfNoSentinel warns if no sentinel is running that could act on a change.
func (e *env) warnIfNoSentinel() {
	if errors.Is(e.checkLeader(), store.ErrNoSentinel) {
		e.warnf("no sentinel is running, so this takes effect when one is started")
	}
}

// checkNotPaused returns an error if the cluster is paused, because no sentinel would act on a change. If the store
// can't be read it returns nil, and the command's next request reports the error.
func (e *env) checkNotPaused() error {
	if st, err := e.readState(); err == nil && st.Pause != nil {
		return pausedError(st.Pause)
	}
	return nil
}

func pausedError(pause *cluster.Pause) error {
	return errors.New(cluster.PausedBy(pause.By))
}

// errUnsupportedLeader reports that no sentinel leads, or that the leader runs 0.17.
var errUnsupportedLeader = errors.New("no sentinel is leading, or its version doesn't support this; " +
	"start or upgrade the sentinels")

// unsupportedKeeperError reports that a keeper has no heartbeat or runs 0.17.
func unsupportedKeeperError(uid string) error {
	return fmt.Errorf("keeper %s is not running, or its version doesn't support this; start or upgrade it", uid)
}

// hasMasterError reports that a command can't be applied to the master's keeper.
func hasMasterError(uid string) error {
	return fmt.Errorf(`keeper %s has the master; run "stolonctl switchover" first`, uid)
}
