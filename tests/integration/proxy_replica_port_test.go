//go:build integration

package integration

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/store/kv"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// restartWithHTTP restarts a proxy with the flags and an HTTP port, whose URL it returns.
func restartWithHTTP(t *testing.T, proxy *harness.Proxy, flags ...string) string {
	t.Helper()
	address := fmt.Sprintf("127.0.0.1:%d", servers.Port(t))
	proxy.Stop()
	proxy.Flags = append(flags, "--metrics-listen-address="+address)
	proxy.Start()
	awaitHTTPStatus(t, "http://"+address+"/primary", http.StatusOK)
	return "http://" + address
}

// awaitHTTPStatus asks with OPTIONS, as HAProxy does.
func awaitHTTPStatus(t *testing.T, url string, want int) {
	t.Helper()
	harness.Await(t, waitTimeout, fmt.Sprint(url, " has status ", want), func() (string, bool) {
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodOptions, url, nil)
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err.Error(), false
		}
		defer response.Body.Close()
		return response.Status, response.StatusCode == want
	})
}

// pinnedSession is one connection, which is never replaced.
type pinnedSession struct{ *sql.Conn }

func pinSession(t *testing.T, s harness.Server) pinnedSession {
	t.Helper()
	db, err := sql.Open("postgres", s.ConnInfo())
	if err != nil {
		t.Fatal(err)
	}
	conn, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(); db.Close() })
	return pinnedSession{conn}
}

// value returns the result of an expression, or "lost" if the connection is.
func (s pinnedSession) value(t *testing.T, expression string) (value string) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := s.QueryRowContext(ctx, "select "+expression).Scan(&value); err != nil {
		return "lost"
	}
	return value
}

func TestReplicaPort(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"failInterval": "1h"})
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
	_, standbys := c.Roles()
	replicas := c.Proxies[0].SQL()
	replicas.Port = strconv.Itoa(servers.Port(t))
	url := restartWithHTTP(t, c.Proxies[0],
		"--replica-port="+replicas.Port, "--replica-max-lag=2MB", "--replica-fallback=true")
	harness.Await(t, waitTimeout, "status shows both standbys", func() (string, bool) {
		out := c.Ctl("status", "--format=table")
		return out, strings.Contains(out, standbys[0].UID+","+standbys[1].UID) ||
			strings.Contains(out, standbys[1].UID+","+standbys[0].UID)
	})
	awaitHTTPStatus(t, url+"/replica?lag=1MB", http.StatusOK)
	awaitHTTPStatus(t, url+"/replica?lag=soon", http.StatusBadRequest)

	const port = "inet_server_port()"
	sessions := map[string]pinnedSession{}
	for range standbys {
		s := pinSession(t, replicas)
		sessions[s.value(t, port)] = s
	}
	promoted, other := standbys[0], standbys[1]
	if sessions[promoted.Port].Conn == nil || sessions[other.Port].Conn == nil {
		t.Fatalf("two clients got the ports %v, want one of each standby", sessions)
	}

	c.Ctl("switchover", "--yes", "--to", promoted.UID)
	c.AwaitHealthy(waitTimeout, 3)
	if got := sessions[promoted.Port].value(t, port); got != "lost" {
		t.Errorf("the session with the promoted standby returns %s, want it lost", got)
	}
	if got := sessions[other.Port].value(t, port); got != other.Port {
		t.Fatalf("the session with the other standby returns %s, want %s", got, other.Port)
	}

	_, standbys = c.Roles()
	for _, k := range standbys {
		k.SQL().Query("select pg_wal_replay_pause()")
	}
	promoted.SQL().Query("create table filler as select generate_series(1, 100000)")
	awaitHTTPStatus(t, url+"/replica", http.StatusServiceUnavailable)
	if got := sessions[other.Port].value(t, port); got != other.Port {
		t.Errorf("the session with the standby that has just begun to lag returns %s, want %s", got, other.Port)
	}
	c.Patch(`{"failInterval": "5s"}`)
	harness.Await(t, waitTimeout, "the lagging standby loses its session", func() (string, bool) {
		got := sessions[other.Port].value(t, port)
		return got, got == "lost"
	})
	c.Proxies[0].AwaitLog(waitTimeout, 0, "the standby lags by more than --replica-max-lag")
	replicas.AwaitQuery(waitTimeout, "select "+port, promoted.Port)

	other.SQL().Query("select pg_wal_replay_resume()")
	replicas.AwaitQuery(waitTimeout, "select "+port, other.Port)
}

// After a long outage, the store may expire the keepers' infos before they publish new ones.
func TestReadOnlySessionOutlivesTheKeepersInfos(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.Spec{"initMode": "new"}})
	replicas := c.Proxies[0].SQL()
	replicas.Port = strconv.Itoa(servers.Port(t))
	url := restartWithHTTP(t, c.Proxies[0], "--replica-port="+replicas.Port)
	awaitHTTPStatus(t, url+"/replica", http.StatusOK)
	session := pinSession(t, replicas)

	raw := c.Store.Raw()
	for _, k := range c.Keepers {
		k.Process.Freeze()
		defer k.Process.Resume()
		if _, err := raw.Commit(t.Context(), nil, []kv.Op{{Key: raw.KeeperKey(k.UID), Delete: true}}); err != nil {
			t.Fatal(err)
		}
	}
	harness.Consistently(t, 2*time.Second, "the session stays open", func() (string, bool) {
		got := session.value(t, "pg_is_in_recovery()")
		return got, got == "true"
	})
}
