//go:build integration

package integration

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"stolon/tests/harness"
	"stolon/tests/patroni"
	"stolon/tests/servers"
)

// The procedure in doc/getting-started/patroni.md; internal/archtest compares them.
var (
	//go:embed testdata/patroni_spec.sh
	patroniSpecScript string
	//go:embed testdata/patroni_move.sh
	patroniMoveScript string
	//go:embed testdata/patroni_finish.sh
	patroniFinishScript string
	//go:embed testdata/patroni_back.sh
	patroniBackScript string
)

// maxMigrationPause is how long doc/getting-started/patroni.md allows writes to pause. The test has a suite of
// its own, so that no other test competes with it.
const maxMigrationPause = 10 * time.Second

// A migration is a cluster of Patroni, and a stolon cluster with a keeper for each of its nodes.
type migration struct {
	t       *testing.T
	patroni *patroni.Cluster
	stolon  *harness.Cluster
	leader  *patroni.Node
	keepers map[*patroni.Node]*harness.Keeper
	proxy   harness.Server
}

// prepareMigration starts Patroni in synchronous mode, and follows the section "Prepare".
func prepareMigration(t *testing.T) *migration {
	c := harness.New(t)
	m := &migration{t: t, stolon: c, keepers: map[*patroni.Node]*harness.Keeper{}}
	m.patroni = patroni.Start(t, patroni.Options{
		Places: []servers.Place{servers.Here, servers.Here, servers.Here},
		Etcd:   c.Members,
		DCS: map[string]any{
			"synchronous_mode": true,
			"loop_wait":        2,
			"postgresql":       map[string]any{"use_pg_rewind": true, "parameters": map[string]any{"work_mem": "7MB"}},
		},
	})
	m.patroni.AwaitHealthy(2 * waitTimeout)
	m.leader = m.patroni.Leader()

	passwordFile := func(password string) string {
		path := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(path, []byte(password), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for _, n := range m.patroni.Nodes {
		k := c.AddKeeper()
		k.Port = n.SQL.Port
		k.Flags = []string{
			"--pg-su-username=" + patroni.Superuser, "--pg-su-auth-method=scram-sha-256",
			"--pg-su-passwordfile=" + passwordFile(patroni.SuperuserPassword),
			"--pg-repl-username=" + patroni.ReplicationUser, "--pg-repl-auth-method=scram-sha-256",
			"--pg-repl-passwordfile=" + passwordFile(patroni.ReplicationPassword),
		}
		m.keepers[n] = k
	}
	c.AddSentinel("").Start()
	proxy := c.AddProxy()
	proxy.Start()
	m.proxy = proxy.SQL().As(patroni.Superuser, patroni.SuperuserPassword)
	return m
}

// run runs a script of the guide on the host of a node.
func (m *migration) run(n *patroni.Node, script string) {
	m.t.Helper()
	cmd := exec.Command("bash", "-c", script)
	cmd.Dir = m.stolon.Dir
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(programs.ctl)+":"+os.Getenv("PATH"),
		"PATRONICTL_CONFIG_FILE="+n.Config, "data="+n.DataDir, "bin="+harness.PGBin(), "keeper="+m.keepers[n].DataDir,
		"leader="+m.keepers[m.leader].UID, "synchronous=true", "slots='node0', 'node1', 'node2'",
		"proxy="+m.proxy.ConnInfo())
	cmd.Env = append(cmd.Env, m.stolon.Environment()...)
	if out, err := cmd.CombinedOutput(); err != nil {
		m.t.Fatalf("%v\n%s\n%s", err, script, out)
	}
}

func (m *migration) moveHost(n *patroni.Node) {
	m.t.Helper()
	n.Stop()
	m.run(n, patroniMoveScript)
	m.keepers[n].Start()
}

// replicas waits until Patroni has chosen its synchronous standby, and returns that and the other one.
func (m *migration) replicas() (sync, async *patroni.Node) {
	const from = " from pg_stat_replication where sync_state = 'sync'"
	m.leader.SQL.AwaitQuery(2*waitTimeout, "select count(*)"+from, "1")
	name := m.leader.SQL.Query("select application_name" + from)
	for _, n := range m.patroni.Nodes {
		if n.Name == name {
			sync = n
		} else if n != m.leader {
			async = n
		}
	}
	return sync, async
}

// doc/getting-started/patroni.md, there and back, while a client writes through HAProxy or the proxy.
func TestMigrationFromPatroni(t *testing.T) {
	if os.Getenv("STOLON_TEST_PATRONI") == "" {
		t.Skip("./test patroni runs it")
	}
	m := prepareMigration(t)
	haproxy := m.patroni.StartHAProxy(servers.Here, patroni.DefaultChecks)
	sync, async := m.replicas()
	for _, n := range []*patroni.Node{sync, async} {
		// A base backup would replace this file with the master's data directory, which lacks it.
		m.run(n, `touch "$data/not-copied"`)
	}
	wantNotCopied := func(dir string) {
		t.Helper()
		if _, err := os.Stat(filepath.Join(dir, "not-copied")); err != nil {
			t.Errorf("the standby was copied again: %v", err)
		}
	}
	// HAProxy forwards to all nodes until their first check.
	harness.Await(t, waitTimeout, "HAProxy forwards only to the leader", func() (string, bool) {
		var answers []string
		for range m.patroni.Nodes {
			answer, _ := haproxy.Try(waitTimeout, "select pg_is_in_recovery()")
			answers = append(answers, answer)
		}
		return fmt.Sprint(answers), slices.Equal(answers, []string{"false", "false", "false"})
	})
	w := harness.StartWriter(haproxy, m.proxy)
	w.AwaitRows(t, waitTimeout, 50)

	start := time.Now()
	m.run(m.leader, patroniSpecScript)
	m.moveHost(async)
	m.leader.SQL.Query("checkpoint")
	m.moveHost(m.leader)
	m.run(m.leader, "stolonctl init --yes --file spec.yaml")
	w.AwaitRowsSince(t, 2*waitTimeout, time.Now(), 50)
	m.moveHost(sync)
	m.keepers[sync].AwaitLog(2*waitTimeout, 0, "rejoined with the existing data")
	m.run(m.leader, patroniFinishScript)
	w.AwaitRows(t, waitTimeout, 50)

	pause := w.Gap(start)
	t.Logf("moving to stolon: writes paused for %s", pause.Round(100*time.Millisecond))
	if pause >= maxMigrationPause {
		t.Errorf("writes paused for %s, want less than %s", pause, maxMigrationPause)
	}
	wantNotCopied(m.keepers[sync].PGDir())
	wantNotCopied(m.keepers[async].PGDir())
	m.proxy.AwaitQuery(waitTimeout, "show work_mem", "7MB")
	m.proxy.AwaitQuery(waitTimeout, "select count(*) from pg_replication_slots where not active", "0")

	// The way back, after stolon has created timelines that Patroni doesn't know.
	m.stolon.Ctl("switchover", "--yes")
	m.stolon.Ctl("wait")
	m.stolon.Ctl("switchover", "--yes", "--to", m.keepers[m.leader].UID)
	m.stolon.Ctl("wait")
	w.AwaitRows(t, waitTimeout, 50)
	start = time.Now()
	m.run(m.leader, "patronictl edit-config --force --set pause=false")
	m.stolon.Sentinels[0].Stop()
	nodes := []*patroni.Node{m.leader, sync, async}
	for _, n := range nodes {
		m.keepers[n].Stop()
	}
	m.stolon.Proxies[0].Stop()
	for _, n := range nodes {
		m.run(n, patroniBackScript)
		n.Restart()
	}
	m.patroni.AwaitHealthy(2 * waitTimeout)
	w.AwaitRowsSince(t, 4*waitTimeout, time.Now(), 50)
	t.Logf("the way back: writes paused for %s", w.Gap(start).Round(100*time.Millisecond))
	wantNotCopied(sync.DataDir)
	wantNotCopied(async.DataDir)
	w.WantAll(t, m.patroni.Leader().SQL)
}
