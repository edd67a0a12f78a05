package postmaster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/proc"
)

// wakeInterval is how often Promote wakes the startup process.
const wakeInterval = 100 * time.Millisecond

// Promote promotes a standby and waits until it is a primary. It needs a connection only to see the
// result, not to request the promotion.
func (p *Postmaster) Promote(ctx context.Context) error {
	process, err := p.requireRunning("promote")
	if err != nil {
		return err
	}
	if err := p.requestPromotion(process); err != nil {
		return err
	}

	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	wake := time.NewTicker(wakeInterval)
	defer wake.Stop()
	for {
		inRecovery, err := p.client.InRecovery(ctx)
		if err == nil && !inRecovery {
			return nil
		}

		select {
		case <-process.Exited():
			return errors.New("promote: postgres exited unexpectedly")
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("promote: %w", ctx.Err()), err)
		case <-wake.C:
			// If the request arrives just before recovery starts to wait for its lost primary, recovery sleeps for the
			// whole wal_retrieve_retry_interval (WaitForWALToBecomeAvailable in xlogrecovery.c).
			if err := p.WakeRecovery(ctx); err != nil {
				p.log.Debug("cannot wake recovery for the promotion", zap.Error(err))
			}
		case <-poll.C:
		}
	}
}

func (p *Postmaster) requestPromotion(process *proc.Process) error {
	status, err := p.dir.ReadFiles()
	if err != nil {
		return err
	}
	if !status.StandbySignal {
		return nil // the server has been promoted already
	}
	if err := p.dir.Config().WritePromoteSignal(); err != nil {
		return err
	}
	return process.Signal(unix.SIGUSR1)
}

// WakeRecovery makes a standby that has lost its primary reconnect now, instead of after
// wal_retrieve_retry_interval.
//
// Only the startup process is signaled (StartupProcSigHupHandler in startup.c). If the other processes reloaded their
// configuration too, a change that is still being written would appear to be in effect (protocol.md K29).
func (p *Postmaster) WakeRecovery(ctx context.Context) error {
	pid, err := p.startupPID(ctx)
	if err != nil {
		return fmt.Errorf("wake the startup process: %w", err)
	}
	if pid != 0 {
		p.tracker.SignalChild(pid, unix.SIGHUP)
	}
	return nil
}

func (p *Postmaster) startupPID(ctx context.Context) (int, error) {
	if file, err := proc.ReadPIDFile(p.dir.Path()); err != nil || p.tracker.IsReady(file) {
		return p.client.StartupPID(ctx)
	}

	process, err := p.requireRunning("find the startup process")
	if err != nil {
		return 0, err
	}
	return process.StartupPID(), nil
}

// EndConnectionAttempt terminates the WAL receiver of a standby that is connecting, which then looks for WAL elsewhere.
func (p *Postmaster) EndConnectionAttempt() error {
	process, err := p.requireRunning("find the WAL receiver")
	if err != nil {
		return err
	}
	if pid := process.WALReceiverPID(); pid != 0 {
		p.TerminateWALReceiver(pid)
	}
	return nil
}

// TerminateWALReceiver terminates the WAL receiver with this process ID, if it is still running.
func (p *Postmaster) TerminateWALReceiver(pid int) { p.tracker.TerminateChildren(pid) }
