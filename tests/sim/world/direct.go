package world

import (
	"context"
	"fmt"
	"net"
	"time"

	"stolon/tests/lib/pgtest"
)

// StartDirectClients starts clients that bypass the proxies, until stop is called. Each host has one that only reads,
// and one that also writes. They use the instance whenever it says that it is a primary, as a list of hosts does.
func (w *World) StartDirectClients() (stop func()) {
	ctx, stop := context.WithCancel(w.ctx)
	for _, h := range w.Hosts() {
		for _, writePercent := range []int{0, 30} {
			c := w.newClient(workload{
				maxThinkTime: 400 * time.Millisecond, maxTimeout: 5 * time.Second, writePercent: writePercent,
			})
			w.Go(func() {
				for c.think(ctx) {
					c.runDirectSession(ctx, h)
				}
			})
		}
	}
	return stop
}

func (c *client) runDirectSession(ctx context.Context, h *Host) {
	if !h.Instance.State().Primary { // only saves the simulation a login
		return
	}
	conn, err := c.loginDirectly(h, c.maxTimeout)
	if err != nil {
		return
	}
	defer conn.Close()

	var position uint64
	response, _ := roundTrip(conn, "P\n")
	if _, err := fmt.Sscanf(response, "A %d", &position); err != nil {
		return // it is a standby
	}
	for c.think(ctx) {
		sent := time.Now()
		response, err := roundTrip(conn, c.nextRequest())
		if err != nil {
			return
		}
		var row int64
		if response == "A\n" {
			row = c.lastRow
		}
		c.w.observer.DirectClientAnswered(c.name, h, sent, row)
	}
}

// loginDirectly opens a session on the host's instance. timeout also applies to each response.
func (c *client) loginDirectly(h *Host, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(c.w.ctx, timeout)
	defer cancel()
	conn, err := c.w.Network.dial(ctx, endpoint{node: c.name}, h.Node, net.JoinHostPort(h.Node, PostgresPort))
	if err != nil {
		return nil, err
	}
	conn.readTimeout = timeout
	if err := pgtest.Login(conn); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}
