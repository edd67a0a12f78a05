package proxy

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/proxy/relay"
)

// reservedDescriptors is the number of file descriptors that clients can't use. They are for the
// store, probes and metrics, and for rejecting clients that exceed the limit.
const reservedDescriptors = 128

// listener is a port for clients. It can be closed and opened again.
// Except for addr, router.mu guards its fields.
type listener struct {
	listen     func(ctx context.Context, address string) (net.Listener, error)
	host, port string
	flag       string // the flag that sets the port
	log        *zap.Logger

	addr    atomic.Pointer[net.Addr] // the current or latest address; nil before the first open
	stop    func()                   // nil while closed
	serving sync.WaitGroup
}

func (l *listener) isOpen() bool { return l.stop != nil }

// open opens the port, unless it is open, and runs serve on it in a goroutine. The context of serve
// is cancelled by close, not by ctx.
func (l *listener) open(ctx context.Context, serve func(context.Context, net.Listener)) error {
	if l.isOpen() {
		return nil
	}
	address := net.JoinHostPort(l.host, l.port)
	socket, err := l.listen(ctx, address)
	if err != nil {
		return fmt.Errorf("listen on %s (--listen-address, %s): %w", address, l.flag, err)
	}

	addr := socket.Addr()
	if _, port, err := net.SplitHostPort(addr.String()); err == nil {
		address = net.JoinHostPort(l.host, port) // with --port 0 the kernel has chosen the port
	}
	l.log.Info("Starting proxying", zap.String("address", address))
	l.addr.Store(&addr)

	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	l.stop = func() {
		cancel()
		_ = socket.Close()
	}
	l.serving.Go(func() { serve(ctx, socket) })
	return nil
}

// close closes the port, if it is open. Established connections are not affected.
func (l *listener) close() {
	if !l.isOpen() {
		return
	}
	l.log.Info("Stopping listening")
	l.stop()
	l.stop = nil
}

// wait waits until every call of serve has returned.
func (l *listener) wait() { l.serving.Wait() }

// ports are the proxy's listeners. router.mu guards them.
type ports struct {
	master       *listener
	readOnly     *listener // nil without --replica-port
	shuttingDown bool      // the ports stay closed
}

func newPorts(o Options) *ports {
	p := &ports{master: &listener{listen: o.Listen, host: o.ListenAddress, port: o.Port, flag: "--port", log: o.Log}}
	if o.Replicas.Port != "" {
		p.readOnly = &listener{
			listen: o.Listen, host: o.ListenAddress, port: o.Replicas.Port, flag: "--replica-port", log: o.Log,
		}
	}
	return p
}

// open opens the ports that are closed and passes their clients to the relay, unless the proxy is shutting down.
func (p *ports) open(ctx context.Context, to *relay.Relay) error {
	if p.shuttingDown {
		return nil
	}
	if err := p.master.open(ctx, to.Serve); err != nil || p.readOnly == nil {
		return err
	}
	return p.readOnly.open(ctx, to.ServeReadOnly)
}

// close closes the ports. Established connections are not affected.
func (p *ports) close() {
	p.master.close()
	if p.readOnly != nil {
		p.readOnly.close()
	}
}

// wait waits until the relay has stopped accepting clients from the closed ports.
func (p *ports) wait() {
	p.master.wait()
	if p.readOnly != nil {
		p.readOnly.wait()
	}
}

// listenTCP is the default of Options.Listen. Multipath TCP is disabled, because a reset must end
// a connection immediately and completely.
func listenTCP(ctx context.Context, address string) (net.Listener, error) {
	config := net.ListenConfig{KeepAlive: -1} // the relay configures keepalives
	config.SetMultipathTCP(false)
	return config.Listen(ctx, "tcp", address)
}

// maxClients returns how many clients the limit of open files allows, or 0 for no limit.
// Each client needs a second file descriptor for its connection to the master.
func maxClients() int {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil || limit.Cur > 1<<30 {
		return 0
	}
	total := int(limit.Cur)
	available := total - min(reservedDescriptors, total/2)
	return max(1, available/2)
}
