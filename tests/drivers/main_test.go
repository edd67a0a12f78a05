//go:build integration

// Package drivers runs the drivers and pools that applications use through switchovers, over TLS, and lets their
// timeouts expire on a partitioned master. It runs in namespaces of its own; "./test integration" runs it too.
package drivers

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
	"stolon/tests/lib/servers"
)

// waitTimeout bounds the wait for a change.
const waitTimeout = 90 * time.Second

// examplePrefix and a file's extension name the environment variable with that file of examples/pgbouncer.
const examplePrefix = "STOLON_TEST_PGBOUNCER_"

func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == applicationArgument {
		runApplication(os.Args[2], os.Args[3:])
		return
	}

	harness.LoadApplicationsPage()
	for name, file := range map[string]string{"INI": "pgbouncer.ini", "SH": "hook"} {
		if text, err := os.ReadFile("../../examples/pgbouncer/" + file); err == nil {
			os.Setenv(examplePrefix+name, string(text)) // the tests run elsewhere
		}
	}
	os.Exit(harness.RunIsolated(m.Run))
}

// startCluster starts a cluster whose servers offer TLS.
func startCluster(t *testing.T, o harness.Options) *harness.Cluster {
	t.Helper()
	network.Require(t)
	cert, key := certs.New(t, t.TempDir(), "authority").Sign("server")
	o.Keepers = 2
	o.Flags = []string{"--store-timeout=5s"}
	o.Spec = harness.Spec{"initMode": "new", "pgParameters": harness.Parameters(map[string]string{
		"ssl": "on", "ssl_cert_file": cert, "ssl_key_file": key,
	})}
	return harness.Start(t, o)
}

// switchOver moves the master as soon as the standby can take over, and returns the duration of the drain.
func switchOver(t *testing.T, c *harness.Cluster) time.Duration {
	t.Helper()
	var output string
	harness.Await(t, waitTimeout, "a switchover succeeds", func() (string, bool) {
		stdout, stderr, code := c.RunCtl("", "switchover", "--yes")
		output = stdout + stderr
		return output, code == 0
	})

	match := regexp.MustCompile(`(?m)^drain +([0-9.]+) s$`).FindStringSubmatch(output)
	if match == nil {
		return 0 // stolonctl may miss a short phase
	}
	drain, _ := time.ParseDuration(match[1] + "s")
	return drain
}

// start starts a program with the superuser's credentials, and kills it at the end of the test, which
// shows its standard error if it has failed.
func start(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	var stderr strings.Builder
	cmd.Env = append(os.Environ(), "PGUSER="+harness.Superuser, "PGPASSWORD="+harness.SuperuserPassword)
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGKILL)
		_ = cmd.Wait()
		if text := stderr.String(); t.Failed() {
			t.Logf("%s:\n%s", cmd.Path, text[max(0, len(text)-4000):])
		}
	})
}

// startPgBouncer starts the example's PgBouncer in front of the proxy. It returns its port, and the
// example's hook for it.
func startPgBouncer(t *testing.T, proxy *harness.Proxy) (port, hook string) {
	t.Helper()
	port = fmt.Sprint(servers.Port(t))
	password := strings.ReplaceAll(harness.SuperuserPassword, `"`, `""`)
	users := `"` + harness.Superuser + `" "` + password + `"` + "\n" + `"stolon_hook" "secret"` + "\n"
	config := strings.NewReplacer(
		"host=127.0.0.1 port=5433", "host="+proxy.SQL().Host+" port="+proxy.Port,
		"6432", port,
		"/var/run/postgresql", "",
		"/etc/pgbouncer/userlist.txt", servers.TempFile(t, "userlist.txt", users),
		"sslmode = prefer", "sslmode = require",
	).Replace(os.Getenv(examplePrefix + "INI"))
	start(t, exec.Command("/usr/sbin/pgbouncer", servers.TempFile(t, "pgbouncer.ini", config)))

	hook = fmt.Sprintf("PATH=%s:$PATH PGPORT=%s PGUSER= PGPASSWORD=secret sh %s",
		harness.PGBin(), port, servers.TempFile(t, "hook", os.Getenv(examplePrefix+"SH")))
	harness.Await(t, waitTimeout, "PgBouncer answers the hook", func() (string, bool) {
		out, err := exec.Command("sh", "-c", hook+" resume").CombinedOutput()
		return string(out), err == nil
	})
	return port, hook
}
