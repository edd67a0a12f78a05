//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// awaitAdmission waits until the server admits the role, whose password is its name, or until pg_hba.conf rejects it.
func awaitAdmission(t *testing.T, server harness.Server, role string, want bool) {
	t.Helper()
	harness.Await(t, waitTimeout, fmt.Sprintf("%s is admitted: %t", role, want), func() (string, bool) {
		err := server.As(role, role).Connect(5 * time.Second)
		if want {
			return fmt.Sprint(err), err == nil
		}
		return fmt.Sprint(err), err != nil && strings.Contains(err.Error(), "no pg_hba.conf entry")
	})
}

// A keeper is down while a role is revoked, and returns when pgHBA has a mistake (protocol.md K36).
func TestReturningKeeperDoesNotAdmitARevokedRole(t *testing.T) {
	t.Parallel()
	const app, former = "host all app 127.0.0.0/8 md5", "host all former 127.0.0.0/8 md5"
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
		"pgHBA": []string{app, former},
	})})
	master, standby := pair(c)
	master.SQL().Query("create user app password 'app'; create user former password 'former'")
	awaitAdmission(t, standby.SQL(), "former", true)

	standby.Stop()
	c.Ctl("update", "--no-wait", "--patch", `{"pgHBA":["`+app+`"]}`)
	awaitAdmission(t, master.SQL(), "former", false)
	c.Ctl("update", "--no-wait", "--patch", `{"pgHBA":["`+app+`","host all all 127.0.0.0/8 mdfive"]}`)
	c.AwaitProblem(waitTimeout, "status", "the previous pgHBA stays in effect")
	awaitAdmission(t, master.SQL(), "app", true)

	standby.Start()
	c.AwaitProblem(waitTimeout, "status", "only the lines before it are in effect")
	awaitAdmission(t, standby.SQL(), "app", true)
	for _, k := range c.Keepers {
		awaitAdmission(t, k.SQL(), "former", false)
	}
}

// A new library stays if the start fails for another parameter, and for another library (protocol.md K36).
func TestFailedStartKeepsANewLibrary(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1})
	k := c.Keepers[0]
	const show = "select current_setting('shared_preload_libraries'), current_setting('shared_buffers')"
	for _, tt := range []struct{ parameters, want string }{
		{`{"shared_preload_libraries":"auto_explain","shared_buffers":"8000GB"}`, "auto_explain|16MB"},
		{
			`{"shared_preload_libraries":"auto_explain,absent,passwordcheck","shared_buffers":"16MB"}`,
			"auto_explain,passwordcheck|16MB",
		},
	} {
		c.Patch(`{"pgParameters":` + tt.parameters + `}`)
		k.SQL().AwaitQuery(waitTimeout,
			"select pending_restart from pg_settings where name = 'shared_preload_libraries'", "true")
		k.KillPostgres()
		k.SQL().AwaitQuery(waitTimeout, show, tt.want)
		c.AwaitProblem(waitTimeout, "status", "did not start with the change of")
	}
}

// PostgreSQL logs primary_conninfo when a reload changes it: after an update, and after a failover.
func TestPasswordOfPrimaryConninfoReachesNoLog(t *testing.T) {
	t.Parallel()
	a := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"pgHBA": []string{"host replication site 127.0.0.0/8 md5"},
	})})
	primary := a.Keepers[0].SQL()
	primary.Query(`create user site replication password 'planted: a@b\'; create table t (n int)`)
	b := harness.Start(t, harness.Options{
		Keepers: 2, Spec: harness.FastSpec(a.StandbyClusterSpec()),
		Flags: []string{"--store-timeout=1s", "--log-level=debug"},
	})

	awaitStreaming := func(name string) {
		t.Helper()
		primary.AwaitQuery(waitTimeout,
			"select usename from pg_stat_replication where application_name = '"+name+"'", "site")
	}
	for name, format := range map[string]string{
		"pairs": `host=%s port=%s user=site password='planted: a@b\\' application_name=pairs`,
		"uri":   "postgresql://site:planted%%3A%%20a%%40b%%5C@%s:%s?application_name=uri",
	} {
		conninfo := fmt.Sprintf(format, primary.Host, primary.Port)
		b.Patch(fmt.Sprintf(`{"standbyConfig":{"standbySettings":{"primaryConninfo":%q}}}`, conninfo))
		awaitStreaming(name)
	}
	master, standby := pair(b)
	master.Stop()
	primary.Query("insert into t values (1)")
	standby.SQL().AwaitQuery(2*waitTimeout, "select n from t", "1")

	for _, log := range []string{master.Log(), standby.Log()} {
		if !strings.Contains(log, "user=site") && !strings.Contains(log, "//site@") {
			t.Errorf("PostgreSQL has logged no change of primary_conninfo")
		}
	}
	for line := range strings.Lines(master.Log() + standby.Log() + b.Sentinels[0].Log()) {
		if strings.Contains(line, "planted") {
			t.Errorf("the log has the password: %s", line)
		}
	}
}
