//go:build integration

package compose

import (
	"strconv"
	"testing"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

func TestPgBouncerProfileHidesSwitchovers(t *testing.T) {
	if testing.Short() {
		// Job compose runs this.
		t.Skip("it builds another image")
	}
	e := start(t)
	e.proxies[0].Query("create role app login password 'secret'")
	e.proxies[0].Query("create database app owner app")

	pool := e.proxies[0].As("app", "secret")
	pool.Port = strconv.Itoa(servers.Port(t))
	e.env = append(e.env, "PGBOUNCER_PORT="+pool.Port)
	e.run("pgbouncer")
	pool.With("dbname=app").AwaitQuery(waitTimeout, "select 1", "1") // after the next lookup of verifiers

	harness.WantNoErrors(t, pool, "app", waitTimeout, func() {
		for range 2 {
			e.ctl("wait")
			e.run("switchover")
		}
	})
}
