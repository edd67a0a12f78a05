package postmaster

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
	"stolon/internal/stall"
)

const (
	// killTimeout is how long an immediate shutdown may take before the postmaster is killed. By then a postmaster that
	// isn't frozen has killed its own children (SIGKILL_CHILDREN_AFTER_SECS in postmaster.c).
	killTimeout = 10 * time.Second
	// slowStopTimeout is how long a shutdown may take before the remaining processes are logged.
	slowStopTimeout = 3 * time.Second
	// archiveCommandTimeout is how long FastWithoutArchiver waits for a running archive_command. A
	// plain cp that is terminated leaves an incomplete file in the archive.
	archiveCommandTimeout = time.Second
	// archiverTimeout is how long any other shutdown waits for an archiver that remains at the same file.
	archiverTimeout = 10 * time.Second
	// hungArchiveCommandAge is the time after which a running archive_command is not expected to finish any more.
	hungArchiveCommandAge = 30 * time.Second
	// loginTimeout is how long a client may take to send its startup packet during a shutdown. The process of a more
	// recent login is probably busy, and PostgreSQL 13 calls exit(3) in its signal handler, which is unsafe then
	// (process_startup_packet_die in postmaster.c of 13).
	loginTimeout = 500 * time.Millisecond
	// acknowledgeTimeout bounds the wait for the postmaster to acknowledge a shutdown request.
	acknowledgeTimeout = 100 * time.Millisecond

	// stopPollInterval is how often Stop checks what a shutdown is waiting for.
	stopPollInterval = 500 * time.Millisecond

	// senderTimeout is how long the shutdown of a switchover may wait for WAL senders before all but the target's are
	// terminated. It also bounds the query for lagging senders.
	senderTimeout = time.Second
	// controlPollInterval is how often pg_control is read during a switchover.
	controlPollInterval = 5 * time.Millisecond
)

// Stop shuts the server down and waits until the postmaster has exited ("Shutting Down the Server" in PostgreSQL's
// manual). It is not an error if none is running.
func (p *Postmaster) Stop(ctx context.Context, mode postgresql.StopMode) error {
	process, err := p.tracker.Running()
	if err != nil || process == nil {
		return err
	}

	var kill <-chan time.Time
	switch mode {
	case postgresql.Immediate:
		err = process.Signal(unix.SIGQUIT)
		kill = time.After(killTimeout)
	case postgresql.FastWithoutArchiver, postgresql.FastAfterArchiveCommand:
		// After SIGTERM an archiver completes its running command, but starts no further one (pgarch_ArchiverCopyLoop
		// in pgarch.c). The first signal precedes the shutdown, which completes the last segment. The second one
		// reaches the archiver with which the postmaster may have replaced the first.
		p.tracker.TerminateChildren(p.tracker.Archivers()...)
		err = p.requestFastShutdown(process)
		p.tracker.TerminateChildren(p.tracker.Archivers()...)
		timeout := archiveCommandTimeout
		if mode == postgresql.FastAfterArchiveCommand {
			timeout = archiveCommandGracePeriod(process.ArchiveCommandAge())
		}
		defer time.AfterFunc(timeout, p.tracker.TerminateArchiveCommand).Stop()
	default:
		err = p.requestFastShutdown(process)
	}
	if err != nil {
		return err
	}

	defer time.AfterFunc(slowStopTimeout, func() {
		p.logRemainingLogins(process)
		p.logRemainingProcesses()
	}).Stop()
	poll := time.NewTicker(stopPollInterval)
	defer poll.Stop()
	var archiver archiverWait
	var senders senderWait
	for {
		select {
		case <-poll.C:
			p.abortCrashRecovery(process)
			// Before PostgreSQL 18, the postmaster doesn't signal the processes that it has started only to refuse a
			// client, and would wait for them until authentication_timeout (SignalSomeChildren in postmaster.c of 17).
			p.tracker.TerminateChildren(process.StalledLogins(loginTimeout)...)
			p.terminateStalledArchiver(&archiver)
			p.terminateStalledSenders(&senders, mode)
		case <-process.Exited():
			return nil
		case <-ctx.Done():
			return fmt.Errorf("stop postmaster %d (%s): %w", process.PID, mode, ctx.Err())
		case <-kill:
			p.log.Warn("the postmaster does not respond, killing it", zap.Int("pid", process.PID))
			if err := process.Signal(unix.SIGKILL); err != nil {
				return err
			}
			if err := p.tracker.TerminateOrphans(ctx); err != nil {
				return err
			}
		}
	}
}

// archiveCommandGracePeriod returns how long a restart waits for an archive_command that has been running for age. A
// command that may merely be slow gets all of archiverTimeout, because terminating it could leave an incomplete file in
// the archive.
func archiveCommandGracePeriod(age time.Duration) time.Duration {
	return min(max(hungArchiveCommandAge-age, archiveCommandTimeout), archiverTimeout)
}

// requestFastShutdown begins a fast shutdown. The keeper's own sessions are suspended until
// postmaster.pid shows the new status, so that the server need not terminate or reject any of them.
func (p *Postmaster) requestFastShutdown(process *proc.Process) error {
	resume := p.client.Suspend()
	defer resume()
	if err := process.Signal(unix.SIGINT); err != nil {
		return err
	}

	for start := time.Now(); process.Alive() && time.Since(start) < acknowledgeTimeout; time.Sleep(time.Millisecond) {
		if file, err := proc.ReadPIDFile(p.dir.Path()); err != nil || file.Status == proc.StatusStopping {
			break
		}
	}
	return nil
}

// abortCrashRecovery turns a shutdown during crash recovery, which can't be a clean one, into an immediate one. If the
// postmaster gets a fast shutdown request just as it restarts after a crash, it starts no checkpointer, and the startup
// process waits forever for the checkpoint that ends recovery.
func (p *Postmaster) abortCrashRecovery(process *proc.Process) {
	if status, err := p.dir.ReadFiles(); err == nil && status.State == postgresql.InCrashRecovery {
		_ = process.Signal(unix.SIGQUIT) // the postmaster may have exited
	}
}

// senderWait measures for how long a shutdown has waited for nothing but WAL senders.
type senderWait struct {
	meter    stall.Meter[struct{}]
	previous postgresql.Activity
}

// awaitedSenders updates w, and returns that time. The senders can't finish before the checkpoint, which follows the
// exit of most other processes. If whileSending is set, the time also restarts as long as they read WAL.
func (p *Postmaster) awaitedSenders(w *senderWait, whileSending bool) time.Duration {
	now, previous := p.tracker.Activity(), w.previous
	w.previous = now

	status, err := p.dir.ReadFiles()
	hasWritten := now.CheckpointerWrote > previous.CheckpointerWrote+postgresql.PageSize
	checkpointing := err != nil || status.State == postgresql.OtherControlState || hasWritten
	sending := previous.SendersRead != 0 && now.SendersRead >= previous.SendersRead+postgresql.PageSize

	advanced := checkpointing || !now.OnlyLastChildren || (whileSending && sending)
	w.meter.Observe(mono.Now(), stall.Reading[struct{}]{Advanced: advanced}, stall.Limits{})
	return w.meter.Quiet()
}

// terminateStalledSenders terminates the WAL senders if a shutdown has waited for them for
// postgresql.SenderShutdownTimeout. An unreachable standby would delay it for wal_sender_timeout, while no client is
// served. In mode Fast, the timeout restarts as long as WAL is being sent. The other modes don't wait for that, because
// afterwards the standbys get the remaining WAL from the restarted instance, or follow another master.
//
// A logical WAL sender that awaits a confirmation reads the last page in a loop (XLogSendLogical in walsender.c), so it
// counts as sending. In mode Fast, only wal_sender_timeout and ctx end that wait.
func (p *Postmaster) terminateStalledSenders(w *senderWait, mode postgresql.StopMode) {
	if p.awaitedSenders(w, mode == postgresql.Fast) < postgresql.SenderShutdownTimeout {
		return
	}

	senders := p.tracker.WALSenders()
	for _, pid := range senders {
		p.log.Warn("terminating a WAL sender whose standby delays the shutdown", zap.Int("pid", pid))
	}
	p.tracker.TerminateChildren(senders...)
	*w = senderWait{}
}

// archiverWait follows the title of the archiver, which names its current file (pgarch_archiveXlog in pgarch.c).
type archiverWait = stall.Meter[string]

// terminateStalledArchiver terminates an archiver that has been archiving one file for archiverTimeout. The file
// stays in pg_wal, and is archived later (protocol.md K18).
func (p *Postmaster) terminateStalledArchiver(w *archiverWait) {
	var title string
	for _, pid := range p.tracker.Archivers() {
		title = proc.Title(pid)
	}
	reading := stall.Reading[string]{Position: title, Advanced: !strings.Contains(title, "archiver archiving ")}
	if w.Observe(mono.Now(), reading, stall.Limits{Quiet: archiverTimeout}) != stall.Stuck {
		return
	}

	p.log.Warn("terminating an archive_command that delays the shutdown")
	p.tracker.TerminateArchiveCommand()
	*w = archiverWait{}
}

// logRemainingLogins logs the pending logins that Stop has signaled without effect. They have no titles.
func (p *Postmaster) logRemainingLogins(process *proc.Process) {
	if pids := process.StalledLogins(loginTimeout + 2*stopPollInterval); len(pids) > 0 {
		p.log.Warn("postgres is still stopping, waiting for logins that do not exit", zap.Ints("pids", pids))
	}
}

// logRemainingProcesses logs the titles of the processes that a shutdown is waiting for.
func (p *Postmaster) logRemainingProcesses() {
	titles, err := p.tracker.Children()
	if err != nil {
		p.log.Debug("cannot list the server's processes", zap.Error(err))
	}
	if len(titles) > 0 {
		p.log.Warn("postgres is still stopping, waiting for its processes", zap.Strings("processes", titles))
	}
}

// StopForSwitchover begins a fast shutdown of a primary, and waits until pg_control shows the shutdown checkpoint,
// which is the last WAL record. It returns the position at which that record begins. It fails at once if the server is
// down or crashes.
//
// A shutdown waits for every connected standby (WalSndDone in walsender.c), but only the standby with the application
// name target may delay a switchover. So the WAL senders of lagging or silent standbys are terminated first, and all
// senders but the target's if they delay the shutdown for senderTimeout. The postmaster may exit after
// StopForSwitchover has returned, because it waits for the archiver, and for the remaining standbys up to
// wal_sender_timeout. From PostgreSQL 19 on, wal_sender_shutdown_timeout limits the wait for the target to 5 s.
func (p *Postmaster) StopForSwitchover(ctx context.Context, target string) (wal.LSN, error) {
	process, err := p.requireRunning("shut the master down")
	if err != nil {
		return 0, err
	}

	// The checkpoint waits until every WAL sender has noticed the shutdown, and a sender that is blocked on a full
	// socket doesn't notice it (WalSndWaitStopping in walsender.c).
	queryCtx, cancel := context.WithTimeout(ctx, senderTimeout)
	others, err := p.client.TerminateLaggingWALSenders(queryCtx, target)
	cancel()
	if err != nil {
		p.log.Warn("cannot terminate the WAL senders of lagging standbys", zap.Error(err))
	}
	if err := p.requestFastShutdown(process); err != nil {
		return 0, fmt.Errorf("shut the master down: %w", err)
	}

	var senders senderWait
	p.awaitedSenders(&senders, false) // the wait begins now
	for inspectedAt := time.Now(); mono.Sleep(ctx, controlPollInterval); {
		exited := !process.Alive() // before the read, because a complete shutdown also ends with an exit
		status, err := p.dir.ReadFiles()
		switch {
		case err == nil && status.State == postgresql.ShutDown:
			return status.Checkpoint, nil
		case exited:
			return 0, cmp.Or(err, errCrashedInShutdown)
		}
		if time.Since(inspectedAt) < stopPollInterval {
			continue
		}

		inspectedAt = time.Now()
		if p.awaitedSenders(&senders, false) >= senderTimeout {
			p.tracker.TerminateChildren(others...) // the server no longer accepts SQL
		}
	}
	return 0, fmt.Errorf("postmaster %d has not shut down: %w", process.PID, ctx.Err())
}
