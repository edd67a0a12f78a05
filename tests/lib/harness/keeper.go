package harness

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/daemon"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// Names and passwords of the roles that every cluster has.
const (
	Superuser           = "stolon_admin"
	SuperuserPassword   = "super's pass\\word"
	Replication         = "repluser"
	ReplicationPassword = "replpassword"
)

// A Keeper is a keeper process and its PostgreSQL instance.
type Keeper struct {
	*Process
	UID     string
	Port    string
	DataDir string
	// Flags replace or follow the usual ones at the next Start.
	Flags []string
	// FlagsInEnv passes all flags as STKEEPER_* variables.
	FlagsInEnv bool

	c *Cluster
	// peerPort is reserved for this keeper. With the default, a keeper of another test could take it over after a kill,
	// and the standbys would conclude that this one has restarted.
	peerPort string
	stopped  []int    // PostgreSQL processes, while frozen
	shared   []string // shared memory of killed postmasters
}

// Start starts the keeper.
func (k *Keeper) Start() {
	k.t.Helper()
	if !k.FlagsInEnv {
		k.start(k.args()...)
		return
	}

	for _, flag := range k.args() {
		name, value, _ := strings.Cut(strings.TrimPrefix(flag, "--"), "=")
		k.Env = append(k.Env, daemon.EnvName("STKEEPER", name)+"="+value)
	}
	k.start()
}

func (k *Keeper) args() []string {
	usual := append(k.c.storeFlags(k.Relay),
		"--uid="+k.UID, "--data-dir="+k.DataDir, "--pg-bin-path="+cmp.Or(k.c.pgBin, PGBin()),
		"--pg-listen-address="+k.place.Address, "--pg-port="+k.Port, "--peer-port="+k.peerPort,
		"--pg-su-username="+Superuser, "--pg-su-passwordfile="+k.c.passwordFile("su"),
		"--pg-repl-username="+Replication, "--pg-repl-passwordfile="+k.c.passwordFile("repl"))
	return override(usual, k.Flags)
}

// override merges more into flags, replacing flags of the same name. An entry "--name" without a value
// removes the flag.
func override(flags, more []string) []string {
	out := slices.DeleteFunc(slices.Clone(flags), func(f string) bool {
		name, _, _ := strings.Cut(f, "=")
		return slices.ContainsFunc(more, func(m string) bool {
			other, _, _ := strings.Cut(m, "=")
			return other == name
		})
	})
	return append(out, slices.DeleteFunc(slices.Clone(more), func(f string) bool { return !strings.Contains(f, "=") })...)
}

// Restart stops and starts the keeper.
func (k *Keeper) Restart() {
	k.t.Helper()
	k.Stop()
	k.Start()
}

// SQL returns a superuser client of the instance.
func (k *Keeper) SQL() Server {
	s := Server{Host: k.place.Address, Port: k.Port, User: Superuser, Password: k.c.Password, t: k.t}
	return s.With(k.c.ClientOptions)
}

// AwaitProbed waits until the keepers of n standbys ping the instance. Until a master has answered them, they take a
// refused connection for a start in progress rather than for a crash (protocol.md D1).
func (k *Keeper) AwaitProbed(timeout time.Duration, n int) {
	k.t.Helper()
	k.SQL().AwaitQuery(timeout, "select count(*)"+fromProbeSessions, strconv.Itoa(n))
}

// EndProbeSessions terminates the sessions in which the keepers of the standbys ping the instance.
func (k *Keeper) EndProbeSessions() {
	k.t.Helper()
	if k.SQL().Query("select bool_or(pg_terminate_backend(pid))"+fromProbeSessions) != "true" {
		k.t.Fatal("no keeper has a session on the instance")
	}
}

const fromProbeSessions = ` from pg_stat_activity
	where query like 'select case when not pg_is_in_recovery() %' and client_addr is not null`

// PGDir is PostgreSQL's data directory.
func (k *Keeper) PGDir() string { return filepath.Join(k.DataDir, "postgres") }

// Postmaster is the pid of the running postmaster, 0 when there is none.
func (k *Keeper) Postmaster() int { return postmaster(k.PGDir()) }

func postmaster(dir string) int {
	b, err := os.ReadFile(filepath.Join(dir, "postmaster.pid"))
	if err != nil {
		return 0
	}
	first, _, _ := strings.Cut(string(b), "\n")
	pid, err := strconv.Atoi(first)
	if err != nil {
		return 0
	}
	dir, _ = filepath.EvalSymlinks(dir) // "" matches no process
	if cwd, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid)); err != nil || cwd != dir {
		return 0 // a stale file
	}
	return pid
}

// KillPostmaster kills the postmaster of a data directory that no keeper manages, and reports whether it was running.
func KillPostmaster(dir string) bool {
	pid := postmaster(dir)
	return pid != 0 && unix.Kill(pid, unix.SIGKILL) == nil
}

// KillPostgres kills the postmaster, which ends its backends too.
func (k *Keeper) KillPostgres() {
	k.t.Helper()
	pid := k.Postmaster()
	if pid == 0 {
		k.t.Fatalf("no postgres to kill in %s", k.PGDir())
	}
	k.shared = append(k.shared, sharedMemory(pid)...)
	if err := unix.Kill(pid, unix.SIGKILL); err != nil {
		k.t.Fatal(err)
	}
}

// KillAllOfPostgres kills the postmaster and its children at once, and reports whether it was running.
func (k *Keeper) KillAllOfPostgres() bool {
	pid := k.Postmaster()
	if pid == 0 {
		return false
	}
	_ = unix.Kill(pid, unix.SIGSTOP) // so that it forks no more children
	shared, segment := sharedMemory(pid), segmentOf(k.PGDir())
	for _, pid := range append(children(pid), pid) {
		_ = unix.Kill(pid, unix.SIGKILL) // it may have ended
	}

	// The shared memory would leak if the data is never started again. Otherwise that start may have removed it.
	_, _ = unix.SysvShmCtl(segment, unix.IPC_RMID, nil)
	for _, name := range shared {
		_ = os.Remove(name)
	}
	return true
}

// SignalServer signals the instance's processes of that kind, such as "walreceiver", and
// returns their pids.
func (k *Keeper) SignalServer(kind string, s unix.Signal) (pids []int) {
	for _, pid := range children(k.Postmaster()) {
		title, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if err == nil && strings.HasPrefix(string(title), "postgres: "+kind) && unix.Kill(pid, s) == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// ProcessTitles returns the titles of the postmaster's children, one on each line.
func (k *Keeper) ProcessTitles() string {
	var titles []string
	for _, pid := range children(k.Postmaster()) {
		titles = append(titles, proc.Title(pid))
	}
	return strings.Join(titles, "\n")
}

// StopWriters sends SIGSTOP to the WAL writer and the background writer of a primary, so that only its sessions write
// and flush WAL. Call KillAllOfPostgres afterwards.
func (k *Keeper) StopWriters(timeout time.Duration) {
	k.t.Helper()
	for kind, idle := range map[string][]string{
		"walwriter":         {"WalWriterMain"},
		"background writer": {"BgWriterMain", "BgWriterHibernate", "BgwriterMain", "BgwriterHibernate"},
	} {
		// A process that is stopped in the middle of a write would hold a lock.
		Await(k.t, timeout, "the "+kind+" is stopped while it is idle", func() (string, bool) {
			k.SignalServer(kind, unix.SIGSTOP)
			event := k.SQL().Query("select coalesce(wait_event, 'running') from pg_stat_activity " +
				"where backend_type = '" + kind + "'")
			if !slices.Contains(idle, event) {
				k.SignalServer(kind, unix.SIGCONT)
			}
			return event, slices.Contains(idle, event)
		})
	}
}

// FlushIntoRecord makes a primary write a record of about that many bytes, and returns its flush position. That is the
// last segment boundary that is more than wal_buffers before the record's end, because PostgreSQL flushes each segment
// that it has filled. The processes that would flush the rest stay stopped, so call KillAllOfPostgres afterwards.
func (k *Keeper) FlushIntoRecord(timeout time.Duration, bytes wal.LSN) wal.LSN {
	k.t.Helper()
	k.StopWriters(timeout)

	k.SQL().Query(fmt.Sprintf("select pg_logical_emit_message(false, 'test', repeat('x', %d))", bytes))
	k.SignalServer("walsender", unix.SIGHUP) // such a flush doesn't wake them
	flushed, err := wal.ParseLSN(k.SQL().Query("select pg_current_wal_flush_lsn()"))
	if err != nil {
		k.t.Fatal(err)
	}
	return flushed
}

// StopPostgres stops the instance of a keeper that isn't running.
func (k *Keeper) StopPostgres() { stopPostgres(k.PGDir()) }

// KillBoth kills the keeper and then the postmaster.
func (k *Keeper) KillBoth() {
	k.t.Helper()
	k.Kill()
	k.KillPostgres()
}

// Freeze sends SIGSTOP to the keeper and every PostgreSQL process, which resembles a network
// partition.
func (k *Keeper) Freeze() {
	k.t.Helper()
	pid := k.Postmaster()
	k.Process.Freeze()
	if pid == 0 {
		return
	}
	// Stop the postmaster first, so that it forks no more children.
	k.stopped = []int{pid}
	_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
	k.awaitStopped(pid)
	k.stopped = append(k.stopped, children(pid)...)
	for _, pid := range k.stopped[1:] {
		_ = unix.Kill(pid, unix.SIGSTOP)
	}
	for _, pid := range k.stopped {
		k.awaitStopped(pid)
	}
}

// Resume undoes Freeze.
func (k *Keeper) Resume() {
	k.t.Helper()
	k.ResumePostgres()
	k.Process.Resume()
}

// ResumePostgres undoes Freeze except for the keeper itself.
func (k *Keeper) ResumePostgres() {
	for _, pid := range slices.Backward(k.stopped) {
		_ = unix.Kill(pid, unix.SIGCONT)
	}
	k.stopped = nil
}

// children are the processes whose parent is pid.
func children(pid int) []int {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var out []int
	for _, e := range entries {
		child, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if _, parent := stat("/proc/" + e.Name() + "/stat"); parent == strconv.Itoa(pid) {
			out = append(out, child)
		}
	}
	return out
}

// destroy kills the keeper and its instance, whatever their state.
func (k *Keeper) destroy() {
	programs := k.programs()
	k.Kill()
	stopPostgres(k.PGDir())
	for _, pid := range programs {
		_ = unix.Kill(-pid, unix.SIGKILL) // a group each
	}
	Await(k.t, 5*time.Second, "what "+k.Name+" had started has ended", func() (string, bool) {
		return fmt.Sprint(programs), !slices.ContainsFunc(programs, isAlive)
	})
	for _, f := range append(k.shared, "/tmp/.s.PGSQL."+k.Port, "/tmp/.s.PGSQL."+k.Port+".lock") {
		_ = os.Remove(f) // unless PostgreSQL did, at its next start
	}
}

// programs freezes the keeper and lists its children, which may include a postmaster that has not yet
// written its pid file.
func (k *Keeper) programs() []int {
	if !k.Running() {
		return nil
	}
	_ = unix.Kill(k.PID(), unix.SIGSTOP) // it may have ended
	k.awaitStopped(k.PID())
	return children(k.PID())
}

// isAlive reports whether the process exists and is not a zombie.
func isAlive(pid int) bool {
	state, _ := stat(fmt.Sprintf("/proc/%d/stat", pid))
	return state != "" && state != "Z"
}

// DeleteSharedMemory deletes the instance's files in /dev/shm, as systemd's RemoveIPC does.
func (k *Keeper) DeleteSharedMemory() {
	for _, name := range sharedMemory(k.Postmaster()) {
		_ = os.Remove(name) // several processes map the same file
	}
}

// sharedMemory lists the POSIX shared memory that a postmaster and its children have mapped. It leaks if they are
// killed. Only the children map that of the statistics.
func sharedMemory(postmaster int) []string {
	var out []string
	for _, pid := range append(children(postmaster), postmaster) {
		maps, _ := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid)) // it may have ended
		for f := range strings.FieldsSeq(string(maps)) {
			if strings.HasPrefix(f, "/dev/shm/PostgreSQL.") {
				out = append(out, f)
			}
		}
	}
	return out
}

// stopPostgres stops the instance in dir by an immediate shutdown, or kills it. It removes leaked
// System V shared memory, which PostgreSQL does only at the next start in the same directory.
func stopPostgres(dir string) {
	segment := segmentOf(dir)
	if pid := postmaster(dir); pid != 0 {
		all := append([]int{pid}, children(pid)...)
		for _, pid := range all {
			_ = unix.Kill(pid, unix.SIGCONT)
		}
		_ = unix.Kill(pid, unix.SIGQUIT)
		for deadline := time.Now().Add(8 * time.Second); postmaster(dir) == pid && time.Now().Before(deadline); {
			time.Sleep(10 * time.Millisecond)
		}
		if postmaster(dir) == pid {
			for _, pid := range all {
				_ = unix.Kill(pid, unix.SIGKILL)
			}
		}
	}
	if segment >= 0 {
		_, _ = unix.SysvShmCtl(segment, unix.IPC_RMID, nil) // gone in most cases
	}
}

// segmentOf returns the shared memory segment that postmaster.pid names, or -1.
func segmentOf(dir string) int {
	b, err := os.ReadFile(filepath.Join(dir, "postmaster.pid"))
	if err != nil {
		return -1
	}
	lines := strings.Split(string(b), "\n")
	if len(lines) < 7 {
		return -1
	}
	f := strings.Fields(lines[6])
	if len(f) != 2 {
		return -1
	}
	id, err := strconv.Atoi(f[1])
	if err != nil {
		return -1
	}
	return id
}
