package flagutil

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/lifeline"
)

// Lifeline is the flag --lifeline-address.
type Lifeline struct {
	address string // auto, off, host or host:port
}

const (
	lifelineAuto = "auto"
	lifelineOff  = "off"
)

// Add adds the flag. noticed is what sentinels notice at once by the lifeline.
func (f *Lifeline) Add(fs *pflag.FlagSet, noticed string) {
	fs.StringVar(&f.address, "lifeline-address", lifelineAuto, "address, with or without a port, for connections from sentinels, by which they notice at once that "+noticed+"; auto for the address used to connect to the store, off for none")
}

// Check reports a value that can't be one.
func (f *Lifeline) Check() error {
	host, _, err := f.split()
	if err != nil {
		return fmt.Errorf("--lifeline-address %s: %w; use auto, off, an address, or address:port", f.address, err)
	}
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsUnspecified() {
		return fmt.Errorf("--lifeline-address %s: sentinels need a specific address to reach this process", f.address)
	}
	return nil
}

func (f *Lifeline) split() (host, port string, err error) {
	if _, err := netip.ParseAddr(f.address); err == nil || !strings.Contains(f.address, ":") {
		host, port = f.address, "0"
	} else if host, port, err = net.SplitHostPort(f.address); err != nil {
		return "", "", err
	}
	if host == "" {
		return "", "", errors.New("no address")
	}
	return host, port, nil
}

// Serve serves the lifeline of the process uid until the returned function is
// called, which is when all else has ended. Without one the process does as
// well, only its end is noticed later.
func (f *Lifeline) Serve(ctx context.Context, c *Common, uid string, log *zap.Logger) (*cluster.Lifeline, func(), error) {
	l, line, err := f.listen(ctx, c, log)
	host, _, _ := f.split() // listen has told its error
	switch {
	case err != nil && host == lifelineAuto:
		log.Warn("no lifeline: should this process die, others wait for its promises to expire (--lifeline-address)", zap.Error(err))
		return nil, func() {}, nil
	case err != nil:
		return nil, func() {}, fmt.Errorf("--lifeline-address %s: %w", f.address, err)
	case l == nil:
		return nil, func() {}, nil
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		lifeline.Serve(l, uid)
	}()
	return line, func() { l.Close(); <-done }, nil
}

// ServeFromFirst has process 1 of this container serve the lifeline uid. If first is nil,
// this process isn't run by one, and there is no lifeline: PostgreSQL could outlive the
// process that serves it. Nor is there one if it can't be served, whatever the flag says: a
// keeper that exits for that ends the container, and with it PostgreSQL, which may be running.
func (f *Lifeline) ServeFromFirst(ctx context.Context, c *Common, first *daemon.First, uid string, log *zap.Logger) *cluster.Lifeline {
	if first == nil {
		if f.address != lifelineAuto && f.address != lifelineOff {
			log.Warn("no lifeline (--lifeline-address): only a keeper that is the first process of its container offers one")
		}
		return nil
	}
	l, line, err := f.listen(ctx, c, log)
	if l != nil {
		err = first.Serve(l.(*net.TCPListener), uid) // it listens by TCP
	}
	if err != nil {
		log.Warn("no lifeline: should this container be killed, its master is replaced only after failInterval (--lifeline-address)", zap.Error(err))
		return nil
	}
	return line
}

// listen opens the port of the lifeline. It returns nil if there is to be none.
func (f *Lifeline) listen(ctx context.Context, c *Common, log *zap.Logger) (net.Listener, *cluster.Lifeline, error) {
	if f.address == lifelineOff {
		return nil, nil, nil
	}
	host, port, err := f.split()
	if err != nil {
		return nil, nil, err
	}
	if host == lifelineAuto {
		endpoints, err := c.store().Addresses()
		if err != nil {
			return nil, nil, err
		}
		if host, err = lifeline.Address(ctx, endpoints); err != nil {
			return nil, nil, err
		}
	}
	l, err := lifeline.Listen(ctx, net.JoinHostPort(host, port))
	if err != nil {
		return nil, nil, err
	}
	line := &cluster.Lifeline{Address: l.Addr().String(), Host: lifeline.Host()}
	log.Info("lifeline", zap.String("address", line.Address))
	return l, line, nil
}
