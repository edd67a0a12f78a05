package world

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"time"

	"stolon/tests/lib/pgtest"
	"stolon/tests/sim/rng"
)

// ClientName returns the name of the nth client, counted from 1.
func ClientName(n int) string { return "client" + strconv.Itoa(n) }

// A workload is how a client behaves.
type workload struct {
	maxThinkTime      time.Duration // before each request and each connection attempt
	maxTimeout        time.Duration // after which it reconnects
	writePercent      int           // of requests; the others read
	disconnectPercent int           // of requests after which it reconnects
	proxy             string        // "" for any
}

// A client writes and reads through the proxies, in the protocol of pgtest.
type client struct {
	workload
	w          *World
	name       string
	rng        rng.Source
	lastRow    int64
	lastAnswer time.Time
}

// startClients starts the clients that run until the end.
func (w *World) startClients() {
	for n := range w.Config.Clients {
		load := workload{
			maxThinkTime:      250 * time.Millisecond,
			maxTimeout:        5 * time.Second,
			writePercent:      75,
			disconnectPercent: 3,
		}
		if w.Config.Profile == NearMisses {
			// The master must have traffic all the time. A write may block, so only one client writes.
			load.maxThinkTime = 100 * time.Millisecond
			load.disconnectPercent = 0
			if n > 0 {
				load.writePercent = 0
			}
		}
		if w.Config.Profile == Disturbances {
			// An application with little traffic, which is cheap to simulate and gives few signs of life.
			load = workload{maxThinkTime: 8 * time.Second, maxTimeout: 5 * time.Minute, writePercent: 75}
		}
		w.startClient(w.ctx, load)
	}
	direct := w.newClient(workload{})
	w.Go(direct.commitBeforeRoutes)
}

// commitBeforeRoutes is a client that bypasses the proxies, as a subscription does. It writes to each master that is
// elected with synchronous replication, until clients are routed there (protocol.md S11).
func (c *client) commitBeforeRoutes() {
	const interval, timeout = 5 * time.Millisecond, 5 * time.Second

	w := c.w
	for {
		var elected Event
		select {
		case elected = <-w.Events.Next(OfKind(Elected)):
		case <-w.ctx.Done():
			return
		}

		host := w.Host(elected.Keeper)
		awaitsRoute := func() bool {
			cd := w.ClusterData()
			return w.MasterKeeper() == elected.Keeper && cd.IsFenced() && cd.Master().Spec.SynchronousReplication
		}
		for deadline := time.Now().Add(timeout); time.Now().Before(deadline) && awaitsRoute(); {
			if host.Instance.State().Primary && c.writeDirectly(host, timeout) {
				break
			}
			if Sleep(w.ctx, interval) != nil {
				return
			}
		}
	}
}

// writeDirectly reports whether a commit on the host's instance was acknowledged.
func (c *client) writeDirectly(h *Host, timeout time.Duration) bool {
	conn, err := c.loginDirectly(h, timeout)
	if err != nil {
		return false
	}
	defer conn.Close()

	c.lastRow++
	if response, _ := roundTrip(conn, fmt.Sprintf("I %d\n", c.lastRow)); response != "A\n" {
		return false
	}
	c.w.observer.ClientAcked(c.name, c.lastRow)
	return true
}

// WriteProbeInterval bounds the time between two attempts of a write probe.
const WriteProbeInterval = 300 * time.Millisecond

// StartWriteProbes starts an impatient writer at each proxy, until stop is called. They show when
// writes are possible again; the other clients may be reading, or waiting for a timeout.
func (w *World) StartWriteProbes() (stop func()) {
	const thinkTime = 50 * time.Millisecond

	ctx, stop := context.WithCancel(w.ctx)
	for _, proxy := range w.Processes(Proxy) {
		w.startClient(ctx, workload{
			maxThinkTime: thinkTime,
			maxTimeout:   WriteProbeInterval - thinkTime,
			writePercent: 100,
			proxy:        proxy.Name,
		})
	}
	return stop
}

func (w *World) startClient(ctx context.Context, load workload) {
	c := w.newClient(load)
	w.Go(func() { c.run(ctx) })
}

func (w *World) newClient(load workload) *client {
	number := w.clientCount.Add(1)
	name := ClientName(int(number))
	return &client{workload: load, w: w, name: name, rng: w.RNG(name), lastRow: number * 1_000_000}
}

func (c *client) run(ctx context.Context) {
	select {
	case <-c.w.writable:
	case <-ctx.Done():
	}

	for c.think(ctx) {
		proxy := cmp.Or(c.proxy, Proxy.Name(1+c.rng.IntN(c.w.Config.Proxies)))
		dialCtx, cancel := context.WithTimeout(ctx, c.maxTimeout*2/5)
		conn, err := c.w.Network.DialProxy(dialCtx, c.name, proxy, c.rng.Duration(c.maxTimeout*2/5, c.maxTimeout))
		cancel()
		if err == nil {
			c.runSession(ctx, conn)
			_ = conn.Close()
		}
	}
}

// think pauses, and reports whether the client continues.
func (c *client) think(ctx context.Context) bool {
	return Sleep(ctx, c.rng.Duration(30*time.Millisecond, c.maxThinkTime)) == nil
}

func (c *client) runSession(ctx context.Context, conn net.Conn) {
	if pgtest.Login(conn) != nil {
		return
	}
	for c.query(conn) {
		if c.rng.Chance(c.disconnectPercent) || !c.think(ctx) {
			return
		}
	}
}

func (c *client) nextRequest() string {
	if !c.rng.Chance(c.writePercent) {
		return "R\n"
	}
	c.lastRow++
	return fmt.Sprintf("I %d\n", c.lastRow)
}

// query sends one request and reports whether it succeeded.
func (c *client) query(conn net.Conn) bool {
	response, err := roundTrip(conn, c.nextRequest())
	if err != nil {
		c.w.observer.ClientDisconnected(c.name, c.lastAnswer, err)
		return false
	}
	c.lastAnswer = time.Now()

	if response == "A\n" {
		c.w.observer.ClientAcked(c.name, c.lastRow)
		return true
	}
	var node string
	var index, serial int64
	if _, err := fmt.Sscanf(response, "V %s %d %d", &node, &index, &serial); err != nil {
		return false
	}
	if hasRows := index >= 0; hasRows {
		c.w.observer.ClientRead(c.name, node, serial)
	}
	return true
}

func roundTrip(conn net.Conn, request string) (string, error) {
	if _, err := conn.Write([]byte(request)); err != nil {
		return "", err
	}
	var buf [64]byte
	n, err := conn.Read(buf[:])
	return string(buf[:n]), err
}
