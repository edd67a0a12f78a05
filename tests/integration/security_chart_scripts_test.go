//go:build integration

package integration

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/impostor"
	"stolon/tests/lib/servers"
)

const (
	// chartScriptPrefix and a file's name are the environment variable with that script of the Helm chart.
	chartScriptPrefix = "STOLON_TEST_CHART_"
	// podPassword is the password of the application's role and of PgBouncer's.
	podPassword = "from-a-secret"
	pgbouncer   = "/usr/sbin/pgbouncer"
)

// fakeKubernetes replaces kubernetes.sh.
const fakeKubernetes = `api() {
	case "$1 $3" in
	"GET configmaps/"*) echo '{"data": {"revision": "1", "cluster-spec.json": "{}"}}' ;;
	"GET statefulsets/"*) echo '{"spec": {"replicas": 0}}' ;;
	"GET pods"*) touch "${0%/*}/../pod-requested" && false ;;
	"PATCH configmaps/"*) cat >/dev/null ;;
	esac
}`

// fakePgBackRest restores a base backup of the running instance. Its other commands open a session with the
// environment that they were given. It takes the port and the replication user's name and password.
const fakePgBackRest = `#!/bin/bash
set -eu
case $1 in
restore)
	PGPASSWORD=%[3]s pg_basebackup -h 127.0.0.1 -p %[1]s -U %[2]s -c fast --no-sync -D "${3#*=}"
	rm -f "${3#*=}/postgresql.auto.conf"
	touch "${3#*=}/postgresql.auto.conf"
	if [ $# -gt 5 ]; then # with a target
		printf "restore_command = 'false'\nrecovery_target_time = '%%s'\n" "${7#*=}" >"${3#*=}/postgresql.auto.conf"
		touch "${3#*=}/recovery.signal"
	fi
	;;
info) echo '[{"backup": [{}]}]' ;;
*) psql -Xw -h 127.0.0.1 -p %[1]s -U ` + harness.Superuser + ` -d postgres -c 'select pg_is_in_recovery()' ;;
esac
`

// A pod runs the scripts of the Helm chart without Kubernetes. Its directory replaces their fixed paths.
type pod struct {
	t        *testing.T
	dir      string
	poolPort int // replaces PgBouncer's
	env      []string
}

// newPod returns a pod whose scripts connect to the port, and have the variables env too.
func newPod(t *testing.T, port string, env ...string) *pod {
	dir, err := os.MkdirTemp("", "pod") // the path of t.TempDir is too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	p := &pod{t: t, dir: dir, poolPort: servers.Port(t)}

	path := strings.Join([]string{dir, filepath.Dir(programs.ctl), harness.PGBin(), os.Getenv("PATH"), "/usr/sbin"}, ":")
	relocate := strings.NewReplacer("#!/bin/bash\n", "#!/bin/bash\nPATH="+path+"\n",
		"/etc/stolon", dir, "/dev/shm", dir, "/tmp", dir, "/usr/lib/postgresql", dir,
		"listen_addr = *", "listen_addr = 127.0.0.1", "5432", port, "6432", fmt.Sprint(p.poolPort))
	for _, variable := range os.Environ() {
		if script, ok := strings.CutPrefix(variable, chartScriptPrefix); ok {
			name, text, _ := strings.Cut(script, "=")
			p.write("scripts/"+name, relocate.Replace(text))
		}
	}
	p.write("scripts/kubernetes.sh", fakeKubernetes)
	p.write("pgbackrest", fmt.Sprintf(fakePgBackRest, port, harness.Replication, harness.ReplicationPassword))
	p.write("passwords/superuser", harness.SuperuserPassword)
	p.write("passwords/replication", harness.ReplicationPassword)
	p.write("application/password", podPassword)
	p.write("pgbouncer/password", podPassword)

	p.env = slices.Concat(os.Environ(), []string{
		"PGHOST=127.0.0.1", "PGPORT=" + port, "PGUSER=" + harness.Superuser, "PGDATABASE=postgres",
		"STKEEPER_PG_SU_USERNAME=" + harness.Superuser, "STKEEPER_PG_REPL_USERNAME=" + harness.Replication,
		"POD_NAME=db-keeper-0",
		"RELEASE=db", "REVISION=1", "STOLON_CLUSTER_NAME=db", "APP_USER=app", "APP_DATABASE=app", "PGBOUNCER=true",
		"PASSWORD_FILE=" + filepath.Join(dir, "pgbouncer/password"),
	}, env)
	return p
}

// write creates an executable file in the pod's directory.
func (p *pod) write(name, content string) {
	if err := os.Chmod(servers.WriteFile(p.t, filepath.Join(p.dir, name), content), 0o700); err != nil {
		p.t.Fatal(err)
	}
}

// command returns a script's command. The end of ctx kills the script and its children.
func (p *pod) command(ctx context.Context, script string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(p.dir, "scripts", script), args...)
	cmd.Env = p.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // with a terminal, psql would read passwords from that
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// mustRun runs a script that has to succeed, and returns its output.
func (p *pod) mustRun(t *testing.T, script string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	out, err := p.command(ctx, script, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// startPgBouncer runs pgbouncer.sh until the test ends, and waits until its readiness probe would succeed.
func (p *pod) startPgBouncer() {
	p.t.Helper()
	var output strings.Builder
	cmd := p.command(p.t.Context(), "pgbouncer.sh")
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() {
		_ = cmd.Wait() // it is killed
		if p.t.Failed() {
			p.t.Logf("pgbouncer.sh:\n%s", &output)
		}
	})

	harness.Await(p.t, waitTimeout, "PgBouncer is ready", func() (string, bool) {
		_, err := os.Stat(filepath.Join(p.dir, "ready"))
		return fmt.Sprint(err), err == nil
	})
}

// startChartCluster starts one keeper with the chart's authentication methods.
func startChartCluster(t *testing.T, parameters map[string]string) *harness.Cluster {
	return harness.Start(t, harness.Options{
		Keepers: 1,
		Spec:    harness.FastSpec(harness.Spec{"pgParameters": harness.Parameters(parameters)}),
		Keeper: func(k *harness.Keeper) {
			k.Flags = []string{"--pg-su-auth-method=scram-sha-256", "--pg-repl-auth-method=scram-sha-256"}
		},
	})
}

func TestChartRestoreSaysWhatToDoIfItsTimeIsNotArchived(t *testing.T) {
	t.Parallel()
	p := newPod(t, startChartCluster(t, nil).Keepers[0].Port)
	now := time.Now().UTC().Format("2006-01-02 15:04:05.000000+00")

	restore := p.command(t.Context(), "pgbackrest.sh", "restore", filepath.Join(p.dir, "data"), "db", now)
	out, err := restore.CombinedOutput()

	for _, want := range []string{"recovery ended before configured recovery target", "pg_switch_wal()"} {
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("got %v and %s, want a failure with %q", err, out, want)
		}
	}
}

func TestChartScriptsGiveAnImpostorNoPassword(t *testing.T) {
	t.Parallel()
	certificate, err := tls.LoadX509KeyPair(certs.New(t, t.TempDir(), "impostor").Sign("server"))
	if err != nil {
		t.Fatal(err)
	}
	modes := []string{"require"}
	// A libpq before 16 refuses this keyword, and without TLS can't refuse a method.
	probe, _ := exec.Command(filepath.Join(harness.PGBin(), "psql"), "host=/dev/null require_auth=none").CombinedOutput()
	if !strings.Contains(string(probe), "require_auth") {
		modes = append(modes, "prefer")
	}

	for _, mode := range modes {
		for name, attack := range map[string]impostor.Attack{"cleartext": impostor.Cleartext(), "md5": impostor.MD5()} {
			t.Run(mode+"/"+name, func(t *testing.T) {
				port := fmt.Sprint(servers.Port(t))
				config := &tls.Config{Certificates: []tls.Certificate{certificate}}
				server := impostor.Listen(t, "tcp", "127.0.0.1:"+port, attack, config)
				p := newPod(t, port, "PGSSLMODE="+mode, "PGPASSWORD="+harness.SuperuserPassword)

				for _, script := range []string{"backup.sh", "pre-stop.sh", "pgbouncer-role.sh"} {
					before := len(server.Startups())
					out, _ := p.command(t.Context(), script, "0").CombinedOutput() // the login fails
					if len(server.Startups()) == before {
						t.Errorf("%s has not reached the impostor:\n%s", script, out)
					}
				}
				if got := server.Received(); len(got) > 0 {
					t.Errorf("the impostor received %q", got)
				}
			})
		}
	}
}

func TestChartPgBouncerAdmitsOnlyUnprivilegedRoles(t *testing.T) {
	t.Parallel()
	harness.RequireProgram(t, pgbouncer)
	authority := certs.New(t, t.TempDir(), "authority")
	cert, key := authority.Sign("server")
	c := startChartCluster(t, map[string]string{
		"ssl": "on", "ssl_cert_file": cert, "ssl_key_file": key,
	})
	su := addHostileOwner(t, c)
	su.Query("create database app")
	su.Query(`create role middle in role ` + harness.Superuser + `;
		create role member login password 'secret' noinherit in role middle;
		create role replicator login password 'secret' in role ` + harness.Replication + `;
		create role reader login password 'secret' in role pg_read_server_files;
		create role expired login password 'secret' valid until '2000-01-01';
		create role disabled password 'secret';
		alter role owner password 'secret'; -- PostgreSQL 13 has stored an MD5 hash
		set password_encryption = md5;
		create role legacy login password 'secret'`)

	// As after an install or a restore, PgBouncer starts before its role exists.
	p := newPod(t, c.Keepers[0].Port, "PGSSLMODE=verify-ca", "PGSSLROOTCERT="+authority.File)
	p.startPgBouncer()
	p.env = append(p.env, "PGPASSWORD="+harness.SuperuserPassword)
	p.mustRun(t, "pgbouncer-role.sh", filepath.Join(p.dir, "pgbouncer/password"))

	lookup := su.As("stolon_pgbouncer", podPassword)
	if got := lookup.Query("select role from stolon_pgbouncer.verifiers()"); got != "owner" {
		t.Errorf("the lookup role gets the verifiers of %q, want only that of owner", got)
	}
	if _, err := su.As("owner", "secret").Try(waitTimeout, "select stolon_pgbouncer.verifiers()"); err == nil {
		t.Error("an ordinary role can read the verifiers")
	}

	// Lines that PgBouncer can't parse must not hide the roles that follow them.
	if harness.MajorVersion(t) < 19 { // 19 rejects such a name
		su.Query("create role \"a\nb\" login password 'secret'")
	}
	su.Query(`create role "quoted""name" login password 'secret';
		create role long login password 'SCRAM-SHA-256$4096:` + strings.Repeat("A", 400) + "$" +
		strings.Repeat("A", 43) + "=:" + strings.Repeat("A", 43) + `='`)
	pool := harness.ServerAt(t, p.poolPort, "").With("dbname=app")
	app := pool.As(`quoted"name`, "secret")
	app.AwaitQuery(waitTimeout, "select ssl from pg_stat_ssl where pid = pg_backend_pid()", "true")

	for _, refused := range []harness.Server{
		pool.As(harness.Superuser, harness.SuperuserPassword), pool.As("member", "secret"),
		pool.As("stolon_pgbouncer", podPassword), pool.As("stranger", "guess").With("dbname=template1"),
		pool.As("owner", "guess").With("dbname=template1"),
	} {
		if refused.Connect(10*time.Second) == nil {
			t.Errorf("PgBouncer admits %s", refused.User)
		}
	}
	su.Query("create database copy_of_template1")

	// PgBouncer still has a session of this role, which no client may get any more.
	su.Query(`alter role "quoted""name" nologin`)
	harness.Await(t, waitTimeout, "PgBouncer refuses the disabled role", func() (string, bool) {
		return "", app.Connect(10*time.Second) != nil
	})
	if app.As(app.User, "").Connect(10*time.Second) == nil {
		t.Error("PgBouncer admits the disabled role with an empty password")
	}
	wantNoTrap(t, c)
}
