package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// A timing is the seconds that a command or a request has taken.
type timing struct {
	what    string
	seconds float64
}

// measureCommands times stolonctl and the HTTP endpoints on a small cluster, and on one with ten times its keepers and
// proxies (four times with -short) and a full history. Each row compares the small cluster with the slower of that one
// and, if it has run, the cluster of measureStandbys.
func measureCommands(t *harness.Script, results *table) {
	if !selected("commands") {
		return
	}

	var small, large []timing
	if harness.Run(func(t *harness.Script) {
		small = timeCommands(t, startCluster(t, 2, 1, harness.Spec{"pgParameters": harness.Parameters(nil)}), "2 keepers")
	}) != 0 {
		t.Fatal("the small cluster has failed")
	}

	keepers := sized(20, 8)
	spec := harness.Spec{"pgParameters": harness.Parameters(nil), "maxStandbysPerSender": keepers - 1}
	c := startCluster(t, keepers, keepers/2, spec)
	fillHistory(t, c)
	large = timeCommands(t, c, fmt.Sprint(keepers, " keepers"))

	for i, s := range small {
		slower := large[i].seconds
		if results.withData != nil {
			slower = max(slower, results.withData[i].seconds)
		}
		results.add(s.what+", large cluster, s", slower, "small cluster", s.seconds)
	}
}

// fillHistory repeats the entries of the history until it has reached its limit.
func fillHistory(t *harness.Script, c *harness.Cluster) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	history, err := c.Store.History(ctx)
	if err != nil {
		t.Fatal(err)
	}
	full := history.With(slices.Repeat(history, 20)...)
	raw := c.Store.Raw()
	put := kv.Op{Key: raw.ExtKey(store.ExtHistory), Value: store.Encode(full)}
	if _, err := raw.Commit(ctx, nil, []kv.Op{put}); err != nil {
		t.Fatal(err)
	}
}

// timeCommands returns the same subjects in the same order for each cluster, and leaves it without one standby.
func timeCommands(t *harness.Script, c *harness.Cluster, label string) (timings []timing) {
	fmt.Printf("seconds with %s:\n", label)
	measure := func(what string, runs int, f func()) {
		var seconds []float64
		for range runs {
			seconds = append(seconds, timed(f))
		}
		timings = append(timings, timing{what, harness.Median(seconds)})
		fmt.Printf("  %-28s %7.3f\n", what, harness.Median(seconds))
	}
	change := func(args ...string) {
		ctl(t, c, "wait")
		measure(args[0], 1, func() { ctl(t, c, args...) })
	}
	standby := func() *harness.Keeper {
		_, standbys := c.Roles()
		return standbys[len(standbys)-1]
	}

	measure("status page", 3, func() { c.Sentinels[0].Get("/") })
	measure("metrics of a sentinel", 3, func() { c.Sentinels[0].Get("/metrics") })
	measure("metrics of a keeper", 3, func() { c.Keepers[0].Get("/metrics") })
	measure("metrics of a proxy", 3, func() { c.Proxies[0].Get("/metrics") })
	measure("doctor", 3, func() { c.Problems("doctor") }) // its exit code depends on the findings
	for _, command := range []string{
		"status", "wait", "history", "spec", "clusterdata read", "report --output=-", "switchover --dry-run",
	} {
		measure(command, 3, func() { ctl(t, c, strings.Fields(command)...) })
	}

	measure("pause", 1, func() { ctl(t, c, "pause", "--yes") })
	measure("resume", 1, func() { ctl(t, c, "resume") })
	change("update", "--patch", `{"pgParameters": {"work_mem": "5MB"}}`)
	_ = os.Setenv("VISUAL", "sed -i s/5MB/6MB/") // the name is valid
	change("edit", "--yes")
	change("reload", "--all", "--yes")
	change("restart", "--yes", standby().UID)
	change("switchover", "--yes")
	timings = append(timings, timeRegistration(t, c))
	change("drill", "--yes", "--connect", c.Proxies[0].SQL().ConnInfo())
	master, _ := c.Roles()
	change("failkeeper", master.UID)

	c.AwaitNewMaster(timeout, master)
	ctl(t, c, "wait")
	removed := standby()
	removed.Stop()
	measure("removekeeper", 1, func() { ctl(t, c, "removekeeper", removed.UID) })
	return timings
}

// timeRegistration measures by how much "stolonctl register" lags behind a switchover.
func timeRegistration(t *harness.Script, c *harness.Cluster) timing {
	consul := servers.StartConsul(t, nil)
	register := c.StartCtl("register", "--register-endpoints="+consul.Endpoint, "--register-master")
	defer register.Stop()
	awaitMaster := func() {
		master := c.Data().Cluster.Status.Master
		harness.AwaitEvery(t, 10*time.Millisecond, timeout, "Consul has the master", func() (string, bool) {
			response, err := http.Get(consul.Endpoint + "/v1/catalog/service/" + c.Name + "?tag=master")
			if err != nil {
				return err.Error(), false
			}
			defer response.Body.Close()
			services, _ := io.ReadAll(response.Body) // an incomplete response is requested again
			return string(services), strings.Contains(string(services), master)
		})
	}

	awaitMaster()
	ctl(t, c, "wait")
	ctl(t, c, "switchover", "--yes")
	return timing{"register, after a switchover", timed(awaitMaster)}
}

// ctl runs stolonctl, which must succeed.
func ctl(t *harness.Script, c *harness.Cluster, args ...string) {
	p := c.StartCtl(args...)
	if code := p.AwaitExit(timeout); code != 0 {
		log := p.Log() // of all runs
		t.Fatalf("stolonctl %s: exit status %d: %q", args[0], code, log[max(0, len(log)-1000):])
	}
}
