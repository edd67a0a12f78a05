//go:build integration

package integration

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lib/pq"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/pgtest"
)

// A conformanceServer is a real or a simulated instance in TestConformance.
type conformanceServer struct {
	t          *testing.T
	host, port string
	archive    string            // the directory that all servers of a case share
	parameters map[string]string // in addition to the keeper's

	conformanceUser
	postmaster interface {
		Start(ctx context.Context, c conf.Config, firstStart bool) error
		WaitReady(ctx context.Context) error
		Reload(ctx context.Context, c conf.Config) error
		Promote(ctx context.Context) error
		Stop(ctx context.Context, mode postgresql.StopMode) error
	}
	client interface {
		Sample(ctx context.Context) (postgresql.Sample, error)
		Checkpoint(ctx context.Context, unlogged bool) error
		CreateSlot(ctx context.Context, name string) error
		Slots(ctx context.Context) ([]postgresql.Slot, error)
	}
	dataDir interface {
		Inspect(ctx context.Context) (postgresql.DataDirStatus, error)
		SampleRecovery(ctx context.Context, previous *postgresql.Sample) (*postgresql.Sample, error)
		InitDB(ctx context.Context, o postgresql.InitDBOptions) error
		BaseBackup(ctx context.Context, from postgresql.Source, meta postgresql.BackupMetadata, progress func(string)) error
		FetchWAL(ctx context.Context, missing postgresql.MissingWAL) (postgresql.FetchedWAL, error)
		WithdrawWAL() error
		PrepareRewind(ctx context.Context, from postgresql.Source) error
		Rewind(ctx context.Context, from postgresql.Source, progress func(string)) error
	}
}

// A conformanceUser does to a running server what a keeper never does.
type conformanceUser interface {
	createTable()
	insert(row int64) error
	rows() []int64
	hasHistoryFile(timeline uint64) bool
	// switchWAL begins a new segment. If the server archives, it waits until the previous one is in the archive.
	switchWAL()
	// overflowSnapshot opens a transaction with 100 subtransactions.
	overflowSnapshot() (end func())
	// kill returns when the server has crashed.
	kill()
}

// realServers returns a function that creates instances of PostgreSQL.
func realServers(t *testing.T) func() *conformanceServer {
	archive := t.TempDir()
	return func() *conformanceServer {
		n := newNode(t, "server", postgresql.Roles{Superuser: "su"}, "trust")
		return &conformanceServer{
			t: t, host: "127.0.0.1", port: n.options.Port, archive: archive, conformanceUser: realUser{n},
			postmaster: n.postmaster, client: n.client, dataDir: n.dataDir,
			// Vacuum may advance a standby's minimum recovery point at any time.
			parameters: map[string]string{"autovacuum": "off"},
		}
	}
}

type realUser struct{ *node }

func (u realUser) createTable() { u.query("create table t (i bigint)") }

func (u realUser) insert(row int64) error {
	return u.try(short(u.t), fmt.Sprintf("insert into t values (%d)", row))
}

func (u realUser) rows() []int64 {
	var rows pq.Int64Array
	u.must(u.try(short(u.t), "select array_agg(i order by i) from t", &rows))
	return rows
}

func (u realUser) hasHistoryFile(timeline uint64) bool {
	_, err := os.Stat(filepath.Join(u.options.DataDir, "pg_wal", wal.HistoryFileName(timeline)))
	return err == nil
}

func (u realUser) switchWAL() {
	file := u.query("select pg_walfile_name(pg_switch_wal())")
	archived := fmt.Sprintf("select current_setting('archive_mode') = 'off' or last_archived_wal = '%s' "+
		"from pg_stat_archiver", file)
	u.await("archived", func() bool { return u.query(archived) == "true" })
}

func (u realUser) overflowSnapshot() (end func()) {
	db := u.open()
	u.t.Cleanup(func() { db.Close() })
	tx, err := db.BeginTx(short(u.t), nil)
	u.must(err)
	for range 100 {
		_, err := tx.Exec("savepoint s; insert into t values (0)")
		u.must(err)
	}
	return func() {
		u.must(tx.Rollback())
		u.query("checkpoint") // the background writer would log the next snapshot within 15 s
	}
}

func (u realUser) kill() {
	exited := u.postmaster.Exited()
	u.must(unix.Kill(u.look().PID, unix.SIGQUIT))
	<-exited
}

// simulatedServers returns a function that creates instances of pgtest. It must be called in a synctest bubble.
func simulatedServers(t *testing.T) func() *conformanceServer {
	world := pgtest.NewWorld(pgtest.Options{Seed: 1})
	t.Cleanup(world.Close)

	count := 0
	return func() *conformanceServer {
		count++
		host := fmt.Sprintf("10.0.0.%d", count)
		i := world.Instance(host, "5432")
		return &conformanceServer{
			t: t, host: host, port: "5432", archive: "/archive", conformanceUser: simulatedUser{i},
			postmaster: i.Postmaster(), client: i.Client(), dataDir: i.DataDir(), parameters: map[string]string{},
		}
	}
}

type simulatedUser struct{ instance *pgtest.Instance }

func (u simulatedUser) createTable()                   {}
func (u simulatedUser) insert(row int64) error         { return u.instance.Insert(row) }
func (u simulatedUser) rows() []int64                  { return u.instance.Rows() }
func (u simulatedUser) switchWAL()                     { u.instance.SwitchWAL() }
func (u simulatedUser) overflowSnapshot() (end func()) { return u.instance.OverflowSnapshot() }
func (u simulatedUser) kill()                          { u.instance.Kill(true) }

func (u simulatedUser) hasHistoryFile(timeline uint64) bool {
	return u.instance.State().NewestHistoryFile >= timeline
}

// config returns the parameters that a keeper renders. recovery is nil for a primary.
func (s *conformanceServer) config(recovery *conf.Recovery) conf.Config {
	parameters, _ := conf.Parameters(conf.ParametersInput{
		ListenAddress: s.host, Port: s.port, MaxStandbys: 5, UsePgrewind: true,
	})
	maps.Copy(parameters, s.parameters)
	hba := []string{"local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"}
	return conf.Config{Parameters: parameters, HBA: hba, Recovery: recovery}
}

func (s *conformanceServer) source() postgresql.Source {
	return postgresql.Source{Host: s.host, Port: s.port, User: "su", Method: "trust"}
}

func (s *conformanceServer) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *conformanceServer) await(what string, ok func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// initPrimary creates a running primary that has row 1.
func (s *conformanceServer) initPrimary() *conformanceServer {
	s.t.Helper()
	s.must(s.dataDir.InitDB(short(s.t), postgresql.InitDBOptions{Superuser: "su"}))
	s.start(nil)
	s.createTable()
	s.must(s.insert(1))
	return s
}

// initStandby creates a standby that streams from the primary.
func (s *conformanceServer) initStandby(primary *conformanceServer) *conformanceServer {
	s.t.Helper()
	s.must(s.dataDir.BaseBackup(short(s.t), primary.source(), postgresql.BackupMetadata{}, nil))
	s.start(following(primary))
	primary.checkpoint() // only streaming brings this record
	s.catchUp(primary)
	return s
}

// following returns the settings of a standby of upstream.
func following(upstream *conformanceServer) *conf.Recovery {
	conninfo := fmt.Sprintf("host=%s port=%s user=su", upstream.host, upstream.port)
	return &conf.Recovery{Standby: true, TargetTimeline: "latest", PrimaryConninfo: conninfo}
}

// withoutSource returns the settings of a standby that replays only its own WAL.
func withoutSource(targetTimeline string) *conf.Recovery {
	return &conf.Recovery{Standby: true, TargetTimeline: targetTimeline}
}

func (s *conformanceServer) tryStart(recovery *conf.Recovery) error {
	if err := s.postmaster.Start(short(s.t), s.config(recovery), false); err != nil {
		return err
	}
	return s.postmaster.WaitReady(short(s.t))
}

func (s *conformanceServer) start(recovery *conf.Recovery) {
	s.t.Helper()
	s.must(s.tryStart(recovery))
}

func (s *conformanceServer) stop() {
	s.t.Helper()
	s.must(s.postmaster.Stop(short(s.t), postgresql.Fast))
}

func (s *conformanceServer) promote() {
	s.t.Helper()
	s.must(s.postmaster.Promote(short(s.t)))
}

func (s *conformanceServer) checkpoint() {
	s.t.Helper()
	s.must(s.client.Checkpoint(short(s.t), false))
}

func (s *conformanceServer) sample() postgresql.Sample {
	s.t.Helper()
	sample, err := s.client.Sample(short(s.t))
	s.must(err)
	return sample
}

func (s *conformanceServer) inspect() postgresql.DataDirStatus {
	s.t.Helper()
	status, err := s.dataDir.Inspect(short(s.t))
	s.must(err)
	return status
}

// catchUp waits until the standby has replayed what the primary has now.
func (s *conformanceServer) catchUp(primary *conformanceServer) {
	s.t.Helper()
	position := primary.sample().Position
	s.await("the standby has caught up", func() bool { return s.sample().Replayed >= position })
}

// awaitEndOfWAL waits until the standby has replayed all that it can.
func (s *conformanceServer) awaitEndOfWAL() {
	s.t.Helper()
	s.await("the standby waits for WAL", func() bool { return s.sample().AwaitsWAL })
}
