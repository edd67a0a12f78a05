package daemon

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
	"stolon/internal/lifeline"
)

const (
	lifelineAuto = "auto"
	lifelineOff  = "off"
)

// LifelineFlag is --lifeline-address.
type LifelineFlag struct {
	address string // auto, off, host or host:port
}

// Add adds the flag. detected completes the help text: what sentinels detect through the lifeline.
func (f *LifelineFlag) Add(fs *pflag.FlagSet, detected string) {
	fs.StringVar(&f.address, "lifeline-address", lifelineAuto,
		"address, with or without a port, for connections from sentinels, by which they notice at once that "+
			detected+"; auto for the address used to connect to the store, off for none")
}

// Check validates the value.
func (f *LifelineFlag) Check() error {
	host, _, err := f.split()
	if err != nil {
		return fmt.Errorf("--lifeline-address %s: %w; use auto, off, an address, or address:port", f.address, err)
	}
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsUnspecified() {
		return fmt.Errorf("--lifeline-address %s: sentinels need a specific address to reach this process", f.address)
	}
	return nil
}

func (f *LifelineFlag) split() (host, port string, err error) {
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

// ServeLifeline serves the lifeline of the process uid until stop is called, which must be the last
// thing that the process does. The lifeline is nil if it is disabled, or if no address was given and
// none can be found. The daemon works without one, but its exit is detected later.
func (d *Daemon) ServeLifeline(
	ctx context.Context, f LifelineFlag, uid string,
) (line *cluster.Lifeline, stop func(), err error) {
	l, line, err := d.listenLifeline(ctx, f)
	if err != nil {
		if host, _, _ := f.split(); host != lifelineAuto {
			return nil, nil, fmt.Errorf("--lifeline-address %s: %w", f.address, err)
		}
		d.Log.Warn("no lifeline: if this process dies, others wait for its leases to expire (--lifeline-address)",
			zap.Error(err))
	}
	if l == nil {
		return nil, func() {}, nil
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		lifeline.Serve(l, uid)
	}()
	return line, func() {
		_ = l.Close()
		<-done
	}, nil
}

// LifelineServer is another process that serves a lifeline on behalf of this one: see pid1.Parent.
type LifelineServer interface {
	// ServeLifeline takes ownership of l.
	ServeLifeline(l *net.TCPListener, uid string) error
}

// DelegateLifeline hands the lifeline uid to server, which is process 1 of the keeper's container.
// If server is nil there is no lifeline, because PostgreSQL can outlive the keeper.
//
// Errors are only logged, even if an address was given: if the keeper exited, its container would
// end, and with it a PostgreSQL that may be running.
func (d *Daemon) DelegateLifeline(
	ctx context.Context, f LifelineFlag, server LifelineServer, uid string,
) *cluster.Lifeline {
	if server == nil {
		if f.address != lifelineAuto && f.address != lifelineOff {
			d.Log.Warn("no lifeline (--lifeline-address): only a keeper that is the first process of its container offers one")
		}
		return nil
	}

	l, line, err := d.listenLifeline(ctx, f)
	if l != nil {
		err = server.ServeLifeline(l.(*net.TCPListener), uid) // lifeline.Listen uses TCP
	}
	if err != nil {
		d.Log.Warn("no lifeline: if this container is killed, its master is replaced only after failInterval "+
			"(--lifeline-address)", zap.Error(err))
		return nil
	}
	return line
}

// listenLifeline opens the lifeline's port. The listener is nil if the lifeline is disabled.
func (d *Daemon) listenLifeline(ctx context.Context, f LifelineFlag) (net.Listener, *cluster.Lifeline, error) {
	if f.address == lifelineOff {
		return nil, nil, nil
	}
	host, port, err := f.split()
	if err != nil {
		return nil, nil, err
	}
	if host == lifelineAuto {
		endpoints, err := d.flags.StoreConfig().Addresses()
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
	d.Log.Info("lifeline", zap.String("address", line.Address))
	return l, line, nil
}
