//go:build integration

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// A Debian cluster that is adopted as in doc/getting-started/initialization.md keeps its settings, a prepared
// transaction, and peer authentication on the socket.
func TestDebianClusterIsAdopted(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	c.AddSentinel("").Start()
	k, other := c.AddKeeper(), c.AddKeeper()
	old := newDebian(t, c.Dir, k.Port)
	k.Flags = []string{"--pg-socket-dir=" + old.sockets} // the default socket directory
	old.put("conf.d/ours.conf", "work_mem = '7MB'\nwal_keep_size = '32MB'\n")
	old.put("pg_ident.conf", "ours /^(.*)$ \\1\n")
	old.ctl("start")
	old.psql("alter system set max_prepared_transactions = 3")
	old.ctl("restart")
	old.psql("create table t as select 1 as n")
	old.psql("begin; insert into t values (2); prepare transaction 'kept'")

	old.env = append(old.env, c.Environment()...)
	old.run("data="+old.data, "config="+old.config, "uid="+k.UID, "keeper="+k.DataDir,
		"su="+harness.Superuser, "su_passwordfile="+filepath.Join(c.Dir, "su.password"),
		"repl="+harness.Replication, "repl_passwordfile="+filepath.Join(c.Dir, "repl.password"),
		"bash", repositoryPath("examples/migration/adopt"))
	k.Start()

	c.AwaitMaster(2*time.Minute, k)
	k.SQL().Query("commit prepared 'kept'")
	got := old.psql(
		"select string_agg(n::text, ',' order by n), current_setting('work_mem'), " +
			"current_setting('wal_keep_size'), current_setting('max_prepared_transactions') from t",
	)
	if want := "1,2|7MB|32MB|3"; got != want {
		t.Errorf("by the old socket, as a local user: %q, want %q", got, want)
	}
	other.Start()
	c.AwaitHealthy(2*time.Minute, 2)
	params := c.Data().Cluster.Spec.PGParameters
	for name, want := range map[string]string{
		"max_prepared_transactions": "3", "work_mem": "7MB", "wal_keep_size": "32MB",
		"data_directory": "", "port": "",
	} {
		if params[name] != want {
			t.Errorf("pgParameters: %s is %q, want %q", name, params[name], want)
		}
	}
	for path, want := range map[string]string{
		filepath.Join(other.PGDir(), "pg_ident.conf"):                              "ours /^",
		filepath.Join(k.PGDir(), "stolon-original-config", "postgresql.auto.conf"): "max_prepared_transactions",
		filepath.Join(k.PGDir(), "stolon-original-config", "pg_hba.conf"):          "peer",
	} {
		if b, err := os.ReadFile(path); err != nil || !strings.Contains(string(b), want) {
			t.Errorf("%s: %v, want %q in %q", path, err, want, b)
		}
	}
}

// debian is a PostgreSQL cluster created by Debian's tools in the test's directories.
type debian struct {
	t                     *testing.T
	dir                   string
	data, config, sockets string
	env                   []string
}

// newDebian creates a cluster without starting it. If Debian's tools don't support this PostgreSQL, it
// creates the same layout itself.
func newDebian(t *testing.T, dir, port string) *debian {
	t.Helper()
	out, err := exec.Command(filepath.Join(programs.pgbin, "postgres"), "-V").Output()
	if err != nil {
		t.Fatal(err)
	}
	version, _, _ := strings.Cut(strings.Fields(string(out))[2], ".")
	sockets := harness.ShortTempDir(t)
	d := &debian{
		t:       t,
		dir:     dir,
		data:    filepath.Join(dir, "var", "main"),
		config:  filepath.Join(dir, "etc", version, "main"),
		sockets: sockets,
	}
	own := filepath.Join(dir, "bin")
	if err := os.Mkdir(own, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(programs.ctl, filepath.Join(own, "stolonctl")); err != nil {
		t.Fatal(err)
	}
	d.env = append(
		os.Environ(),
		"PATH="+own+":"+programs.pgbin+":"+os.Getenv("PATH"),
		"PG_CLUSTER_CONF_ROOT="+filepath.Join(dir, "etc"),
		"PGHOST="+d.sockets,
		"PGPORT="+port,
		"version="+version,
		"cluster=main",
	)
	t.Cleanup(func() {
		if _, err := os.Stat(filepath.Join(d.data, "postmaster.pid")); err == nil {
			d.ctl("stop")
		}
	})
	if _, err := exec.LookPath("pg_createcluster"); err == nil && programs.pgbin == "/usr/lib/postgresql/"+version+"/bin" {
		d.run("pg_createcluster", "--datadir="+d.data, "--socketdir="+d.sockets, "--logfile="+filepath.Join(dir, "old.log"),
			"--port="+port, "--start-conf=manual", version, "main", "--", "--no-sync")
		return d
	}
	t.Logf("pg_createcluster doesn't know %s, its layout is made by hand", programs.pgbin)
	d.run("data="+d.data, "config="+d.config, "own="+own, "bash", "-euc", createManually)
	return d
}

// createManually emulates pg_createcluster and pg_ctlcluster.
const createManually = `
mkdir -p "$config/conf.d" "$PGHOST"
initdb -D "$data" --auth-local peer --auth-host scram-sha-256 --no-sync >/dev/null
mv "$data"/{postgresql,pg_hba,pg_ident}.conf "$config"
cat >>"$config/postgresql.conf" <<EOF
data_directory = '$data'
hba_file = '$config/pg_hba.conf'
ident_file = '$config/pg_ident.conf'
external_pid_file = '$PGHOST/main.pid'
port = $PGPORT
unix_socket_directories = '$PGHOST'
cluster_name = 'main'
include_dir = 'conf.d'
EOF
cat >"$own/pg_ctlcluster" <<EOF
#!/bin/sh
exec pg_ctl -w -D '$data' -l '$config/log' -o "-c config_file='$config/postgresql.conf'" "\$3"
EOF
chmod +x "$own/pg_ctlcluster"
`

func (d *debian) put(name, text string) {
	d.t.Helper()
	if err := os.WriteFile(filepath.Join(d.config, name), []byte(text), 0o600); err != nil {
		d.t.Fatal(err)
	}
}

func (d *debian) ctl(what string) {
	d.t.Helper()
	d.run("bash", "-c", `pg_ctlcluster "$version" "$cluster" `+what)
}

// psql runs psql as a local user, who connects through the socket without a password.
func (d *debian) psql(statement string) string {
	d.t.Helper()
	return strings.TrimSpace(d.run("psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-d", "postgres", "-c", statement))
}

// run passes its arguments to env: variables, a program and its arguments.
func (d *debian) run(args ...string) string {
	d.t.Helper()
	cmd := exec.Command("env", args...)
	cmd.Env, cmd.Dir = d.env, d.dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}
