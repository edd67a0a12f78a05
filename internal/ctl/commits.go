package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"stolon/internal/cluster"
)

// errCommitsWait gives a command the exit code exitCommitsWait. The commands of 0.17 must not return it.
var errCommitsWait = errors.New(`commits still wait for a synchronous standby; see "stolonctl status"`)

// commitsWait reports whether the master's commits are known to wait for a synchronous standby.
func (e *env) commitsWait() bool {
	s, err := e.loadSnapshot()
	if err != nil || s.Status.Master == "" {
		return false
	}
	// Without a proxy, the status has that outage instead.
	master := s.State.Data.Master()
	isReported := s.State.Service(master).CommitOutage() == cluster.OutageCommitsWait
	return isReported || master.Status.CommitsWait || s.Status.Outage == cluster.OutageCommitsWait
}

// timedOut returns the error of a command whose wait has timed out with err. It adds errCommitsWait if that applies.
func (e *env) timedOut(err error) error {
	if e.commitsWait() {
		return fmt.Errorf("%w; %w", err, errCommitsWait)
	}
	return err
}

// verifyCommits ends a command that has interrupted a standby or the master. It returns errCommitsWait if commits wait
// for the whole timeout.
func (e *env) verifyCommits(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	for range poll(ctx, snapshotPollInterval) {
		if !e.commitsWait() {
			return nil
		}
	}
	return fmt.Errorf("after %s %w", timeout, errCommitsWait)
}
