package legacy

import (
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/world"
)

// proxy models the proxy of 0.17. It reads and publishes in separate requests, and its watchdog
// counts proxyTimeout from the end of the last successful check.
type proxy struct {
	daemon
	interval time.Duration
	timeout  time.Duration
	checked  chan time.Duration // resets the watchdog to that timeout

	mu       sync.Mutex
	listener net.Listener
	target   string     // "" for none
	conns    []net.Conn // both sides of each session, oldest first
}

func newProxy(d daemon) *proxy {
	return &proxy{daemon: d, interval: defaultInterval, timeout: 15 * time.Second, checked: make(chan time.Duration, 1)}
}

func (x *proxy) run(ctx context.Context) error {
	watchdog := time.NewTimer(x.timeout)
	x.p.World.Go(func() { x.runWatchdog(ctx, watchdog) })

	x.loop(ctx, func(ctx context.Context) time.Duration {
		if err := x.check(ctx); err != nil {
			x.debug(err)
			return x.interval
		}
		select {
		case x.checked <- x.timeout:
		case <-ctx.Done():
		}
		return x.interval
	})
	x.setTarget("")
	return nil
}

func (x *proxy) runWatchdog(ctx context.Context, timer *time.Timer) {
	defer timer.Stop()
	for {
		select {
		case timeout := <-x.checked:
			timer.Reset(timeout)
		case <-timer.C:
			x.setTarget("")
			x.stopListening()
		case <-ctx.Done():
			return
		}
	}
}

func (x *proxy) check(ctx context.Context) error {
	cd, _, err := x.store.ClusterData(ctx)
	if err != nil {
		return err
	}
	if err := x.listen(ctx); err != nil {
		return err
	}
	if cd == nil {
		x.setTarget("")
		return nil
	}

	master := cd.DBs[cd.Proxy.Spec.MasterDBUID]
	if master == nil {
		x.setTarget("")
		x.debug(x.publishInfo(ctx, cd))
		return nil
	}
	ip, err := x.p.World.Network.Resolve(ctx, master.Status.ListenAddress)
	if err != nil {
		x.setTarget("")
		x.debug(err)
		return nil
	}
	if err := x.publishInfo(ctx, cd); err != nil {
		return err
	}

	if slices.Contains(cd.Proxy.Spec.EnabledProxies, x.p.UID) {
		x.setTarget(net.JoinHostPort(ip, master.Status.Port))
	} else {
		x.setTarget("")
	}
	return nil
}

func (x *proxy) publishInfo(ctx context.Context, cd *cluster.ClusterData) error {
	settings := cd.Cluster.Spec.Settings()
	info := cluster.ProxyInfo{
		InfoUID:      x.newInfoUID(),
		UID:          x.p.UID,
		Generation:   cd.Proxy.Generation,
		ProxyTimeout: max(x.timeout, settings.ProxyTimeout.Duration),
	}
	if err := x.publish(ctx, x.store.Raw().ProxyKey(x.p.UID), info, 2*info.ProxyTimeout); err != nil {
		return err
	}
	x.interval, x.timeout = settings.ProxyCheckInterval.Duration, settings.ProxyTimeout.Duration
	return nil
}

// setTarget closes all sessions if the target changes.
func (x *proxy) setTarget(target string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if target != x.target {
		x.target = target
		closeAll(x.conns...)
		x.conns = nil
	}
}

func (x *proxy) listen(ctx context.Context) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.listener != nil {
		return nil
	}

	listener, err := x.p.Listen(ctx, net.JoinHostPort(x.p.Name, world.ProxyPort))
	if err != nil {
		return err
	}
	x.listener = listener
	x.p.World.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			x.p.World.Go(func() { x.forward(ctx, client) })
		}
	})
	return nil
}

func (x *proxy) stopListening() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.listener != nil {
		_ = x.listener.Close()
		x.listener = nil
	}
}

func (x *proxy) forward(ctx context.Context, client net.Conn) {
	defer closeAll(client)
	x.mu.Lock()
	target := x.target
	x.mu.Unlock()
	if target == "" {
		return
	}

	server, err := x.p.Dial(ctx, target)
	if err != nil {
		return
	}
	defer closeAll(server)
	if !x.addSession(target, client, server) {
		return
	}

	relay := func(to, from net.Conn) {
		_, _ = io.CopyBuffer(to, from, make([]byte, 512))
		closeAll(client, server)
	}
	var wg sync.WaitGroup
	wg.Go(func() { relay(server, client) })
	wg.Go(func() { relay(client, server) })
	wg.Wait()

	x.mu.Lock()
	defer x.mu.Unlock()
	x.conns = slices.DeleteFunc(x.conns, func(c net.Conn) bool { return c == client || c == server })
}

// addSession registers a session, unless the target has changed since it was dialed.
func (x *proxy) addSession(target string, client, server net.Conn) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.target != target {
		return false
	}
	x.conns = append(x.conns, client, server)
	return true
}

func closeAll(conns ...net.Conn) {
	for _, c := range conns {
		_ = c.Close()
	}
}
