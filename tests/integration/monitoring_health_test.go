//go:build integration

package integration

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// checked is a daemon that is probed with its own --healthcheck flag.
type checked struct{ name, program, address string }

func (c checked) flag() string { return "--metrics-listen-address=" + c.address }

// healthcheck runs --healthcheck, or --healthcheck=ready.
func (c checked) healthcheck(flag string) (string, bool) {
	out, err := exec.Command(c.program, flag, c.flag()).CombinedOutput()
	return string(out), err == nil
}

// await waits until the daemon is ready or, if a reason is given, unready for that reason. It must
// stay live meanwhile.
func (c checked) await(t *testing.T, why string) {
	t.Helper()
	harness.Await(t, 2*waitTimeout, fmt.Sprintf("%s is ready, or %q", c.name, why), func() (string, bool) {
		if out, _ := c.healthcheck("--healthcheck"); strings.Contains(out, "stalled") {
			t.Fatalf("%s is not alive: %s", c.name, out)
		}
		out, ready := c.healthcheck("--healthcheck=ready")
		return out, ready == (why == "") && strings.Contains(out, why)
	})
}

// startChecked starts a cluster of two keepers whose daemons all serve health endpoints.
func startChecked(t *testing.T, spec harness.Spec) (c *harness.Cluster, keepers []checked, sentinel, proxy checked) {
	t.Helper()
	daemon := func(name, program string) checked {
		return checked{name, os.Getenv(program), fmt.Sprintf("127.0.0.1:%d", servers.Port(t))}
	}
	c = harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec, Keeper: func(k *harness.Keeper) {
		d := daemon(k.UID, "STKEEPER_BIN")
		keepers = append(keepers, d)
		k.Flags = append(k.Flags, d.flag())
	}})
	sentinel, proxy = daemon("sentinel", "STSENTINEL_BIN"), daemon("proxy", "STPROXY_BIN")
	c.Sentinels[0].Stop()
	c.Proxies[0].Stop()
	c.Sentinels[0].Flags, c.Proxies[0].Flags = []string{sentinel.flag()}, []string{proxy.flag()}
	c.Sentinels[0].Start()
	c.Proxies[0].Start()
	return c, keepers, sentinel, proxy
}

// These are the variables with the texts of examples/monitoring/alerts.yaml and dashboard.json.
const alertRules, dashboard = "STOLON_TEST_ALERTS", "STOLON_TEST_DASHBOARD"

// conditionalMetrics don't exist in a healthy, idle cluster without certificates.
var conditionalMetrics = []string{
	"stolon_certificate_expiry_seconds",
	"stolon_certificate_renewal_due_seconds",
	"stolon_keeper_disk_degraded",
	"stolon_keeper_login_fails",
	"stolon_keeper_problem",
	"stolon_keeper_wal_stage_idle_seconds",
	"stolon_keeper_wal_stage_stalled",
}

func TestAlertsAndDashboardUseExistingMetrics(t *testing.T) {
	t.Parallel()
	var names []string
	for _, variable := range []string{alertRules, dashboard} {
		some := regexp.MustCompile(`\bstolon_\w+`).FindAllString(os.Getenv(variable), -1)
		if len(some) < 10 {
			t.Fatalf("%s names only the metrics %v", variable, some)
		}
		names = append(names, some...)
	}
	_, keepers, sentinel, proxy := startChecked(t, harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "pgParameters": map[string]string{"archive_mode": "on", "archive_command": "true"},
	}))
	harness.Await(
		t,
		2*waitTimeout, // the store's members are first queried after 30 s
		"the daemons have each metric of the alert rules and the dashboard",
		func() (string, bool) {
			var all strings.Builder
			for _, d := range append([]checked{sentinel, proxy}, keepers...) {
				resp, err := http.Get("http://" + d.address + "/metrics")
				if err != nil {
					return err.Error(), false
				}
				_, err = io.Copy(&all, resp.Body)
				resp.Body.Close()
				if err != nil {
					return err.Error(), false
				}
			}
			var missing []string
			for _, name := range names {
				exists := regexp.MustCompile(`\n` + name + `[{ ]`).MatchString(all.String())
				if !exists && !slices.Contains(conditionalMetrics, name) {
					missing = append(missing, name)
				}
			}
			return fmt.Sprintf("missing: %v", missing), len(missing) == 0
		},
	)
}

func TestDaemonsReportReadiness(t *testing.T) {
	t.Parallel()
	c, keepers, sentinel, proxy := startChecked(t, nil)
	for _, d := range append([]checked{sentinel, proxy}, keepers...) {
		d.await(t, "")
	}
	resp, err := http.Get("http://" + proxy.address + "/readyz")
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("GET /readyz = %v, %v", resp, err)
	}

	// A standby whose PostgreSQL hangs is not in the state asked for.
	_, standbys := c.Roles()
	hung := standbys[0]
	at := keepers[hung.UID[len("keeper")]-'0']
	if err := unix.Kill(hung.Postmaster(), unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	at.await(t, "does not answer new connections")
	if err := unix.Kill(hung.Postmaster(), unix.SIGCONT); err != nil {
		t.Fatal(err)
	}
	at.await(t, "")

	// The keeper stays ready without the store, because PostgreSQL is in its desired state. So does the proxy
	// while all keepers grant its lease.
	awaitGrants(t, c)
	c.Server.Kill()
	sentinel.await(t, "the store is unreachable")
	for _, d := range append([]checked{proxy}, keepers...) {
		d.await(t, "")
	}
	hung.Process.Freeze()
	proxy.await(t, "failed to update proxyInfo")
	hung.Process.Resume()
	proxy.await(t, "")
	c.Server.Restart()
	sentinel.await(t, "")
	proxy.await(t, "")
}

// In a rolling update, Kubernetes deletes all unready keepers at once.
func TestStandbyStaysReadyDuringFailover(t *testing.T) {
	t.Parallel()
	c, keepers, _, _ := startChecked(t, harness.Spec{"initMode": "new", "synchronousReplication": true})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	standby := keepers[slices.Index(c.Keepers, standbys[0])]
	standby.await(t, "")

	master.KillBoth()
	harness.Await(t, 2*waitTimeout, "the standby is promoted", func() (string, bool) {
		if out, ready := standby.healthcheck("--healthcheck=ready"); !ready {
			t.Fatalf("the standby is not ready: %s", out)
		}
		inRecovery, err := standbys[0].SQL().Try(waitTimeout, "select pg_is_in_recovery()")
		return fmt.Sprint(inRecovery, err), inRecovery == "false"
	})
}

// The configuration is one for Patroni: HAProxy connects to PostgreSQL, and checks one HTTP port on each host.
func TestHAProxyFollowsTheKeepersEndpoints(t *testing.T) {
	t.Parallel()
	var lines string
	c := harness.Start(t, harness.Options{Keepers: 2, Keeper: func(k *harness.Keeper) {
		port := servers.Port(t)
		k.Flags = append(k.Flags, fmt.Sprint("--metrics-listen-address=127.0.0.1:", port))
		lines += fmt.Sprintf("  server %s 127.0.0.1:%s check port %d\n", k.UID, k.Port, port)
	}})
	master, standbys := c.Roles()

	config := "defaults\n  timeout connect 4s\n  timeout client 1m\n  timeout server 1m\n" +
		"  default-server inter 200ms fall 3 rise 2 on-marked-down shutdown-sessions\n"
	listen := func(name, path string) harness.Server {
		s := master.SQL()
		s.Port = strconv.Itoa(servers.Port(t))
		config += fmt.Sprintf("listen %s\n  bind 127.0.0.1:%s\n  option httpchk %s\n  http-check expect status 200\n%s",
			name, s.Port, path, lines)
		return s
	}
	primary, replica := listen("primary", "/primary"), listen("replica", "/replica?lag=1MB")
	path := filepath.Join(t.TempDir(), "haproxy.cfg")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	haproxy := exec.CommandContext(t.Context(), "/usr/sbin/haproxy", "-db", "-f", path)
	if err := haproxy.Start(); err != nil {
		t.Fatalf("%v; install Debian's package haproxy", err)
	}
	t.Cleanup(func() { _ = haproxy.Wait() })

	// HAProxy takes turns among the servers that are up.
	awaitOnly := func(s harness.Server, want string) {
		t.Helper()
		harness.Await(t, waitTimeout, fmt.Sprintf("HAProxy's port %s leads only to %q", s.Port, want), func() (string, bool) {
			first, _ := s.Try(waitTimeout, "select inet_server_port()")
			second, _ := s.Try(waitTimeout, "select inet_server_port()")
			return first + " " + second, first == want && second == want
		})
	}
	awaitOnly(primary, master.Port)
	awaitOnly(replica, standbys[0].Port)

	c.Ctl("switchover", "--yes")
	awaitOnly(primary, standbys[0].Port)
	awaitOnly(replica, master.Port)

	master.SQL().Query("select pg_wal_replay_pause()")
	primary.Query("create table filler as select generate_series(1, 100000)")
	awaitOnly(replica, "")
}
