package main

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"stolon/internal/mono"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const (
	// cancelAfter is the timeout of a cancelling client. It expires long before the lease of a proxy that is partitioned
	// together with the master.
	cancelAfter = 200 * time.Millisecond
	// cancellerPause is the delay between the commits of such a client.
	cancellerPause = 300 * time.Millisecond
	// cancellerLimit is when it abandons a commit. Each of those occupies a connection of the master while it waits.
	cancellerLimit = 30 * time.Second
)

// startCancellers starts two clients for each proxy, of which one connects through PgBouncer. Like lib/pq and JDBC they
// send a cancel request when their timeout expires, and take any success for an acknowledgement.
func (c *clients) startCancellers() {
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for i, pooled := range c.cluster.startPgBouncer() {
		for _, server := range []harness.Server{asApp(c.cluster.Proxies[i].SQL()), pooled} {
			running.Go(func() { c.writeAndCancel(ctx, &session{connInfo: server.ConnInfo()}) })
		}
	}
	c.cluster.t.Cleanup(both(stop, running.Wait))
}

func (c *clients) writeAndCancel(ctx context.Context, s *session) {
	defer s.close()
	for mono.Sleep(ctx, cancellerPause) {
		if c.paused.Load() || c.readOnly.Load() {
			continue
		}
		if s.conn == nil {
			_, _ = s.run(ctx, readTimeout, "select 1") // after an error, it logs in again
			continue
		}

		conn, cancelled := s.conn, make(chan struct{})
		timer := time.AfterFunc(cancelAfter, func() {
			defer close(cancelled)
			ctx, stop := context.WithTimeout(ctx, readTimeout)
			defer stop()
			if conn.CancelRequest(ctx) == nil {
				c.cancellations.Add(1)
			}
		})
		row := c.nextWorkloadRow()
		if _, err := s.run(ctx, cancellerLimit, "insert into written values ("+strconv.Itoa(row)+")"); err == nil {
			c.acknowledge(row)
		}
		if !timer.Stop() {
			<-cancelled
		}
	}
}

// startPgBouncer starts PgBouncer at a place that no fault affects, and returns a client of its pool for each proxy.
func (cl *chaosCluster) startPgBouncer() (pools []harness.Server) {
	port := servers.Port(cl.t)
	config := fmt.Sprintf(`[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = any
pool_mode = transaction
server_tls_sslmode = prefer
server_login_retry = 1
[databases]
`, port)
	for _, p := range cl.Proxies {
		config += fmt.Sprintf("%s = host=%s port=%s dbname=postgres user=%s password=%s\n",
			p.Name, p.SQL().Host, p.SQL().Port, appRole, clientPassword)
		pools = append(pools, harness.ServerAt(cl.t, port, appRole).With("dbname="+p.Name))
	}
	servers.StartProgramAt(cl.t, servers.Here, "/usr/sbin/pgbouncer", servers.TempFile(cl.t, "pgbouncer.ini", config))

	for _, pool := range pools {
		pool.AwaitQuery(timeout, "select 1", "1")
	}
	return pools
}
