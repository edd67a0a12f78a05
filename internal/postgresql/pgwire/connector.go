package pgwire

import (
	"context"
	"database/sql/driver"
	"fmt"
	"net"
	"time"

	"github.com/lib/pq"
)

// Connector is a driver.Connector for lib/pq that enforces a Policy. If the server violates it, the
// error of Connect wraps ErrAuthMethod, and nothing derived from the password was sent in response.
type Connector struct {
	Config pq.Config
	Policy AuthPolicy
	// RevocationFile is libpq's sslcrl, or "".
	RevocationFile string
	// Dial opens a network connection. A login may need several, of which the last is the one in use.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Driver returns lib/pq's driver.
func (c Connector) Driver() driver.Driver { return &pq.Driver{} }

// Connect logs in. An empty sslmode means prefer, as in libpq. As in lib/pq, ctx can cancel only the dialing, not the
// login.
func (c Connector) Connect(ctx context.Context) (driver.Conn, error) {
	if c.Config.SSLMode != pq.SSLModeAllow {
		return c.login(ctx)
	}
	c.Config.SSLMode = pq.SSLModeDisable
	conn, err := c.login(ctx)
	if err == nil {
		return conn, nil
	}
	c.Config.SSLMode = pq.SSLModePrefer
	return c.login(ctx)
}

func (c Connector) login(ctx context.Context) (_ driver.Conn, err error) {
	plain := c.Config.Clone()
	plain.SSLMode = pq.SSLModeDisable
	connector, err := pq.NewConnectorConfig(plain)
	if err != nil {
		return nil, err
	}
	d := &dialer{Connector: c}
	connector.Dialer(d)

	// lib/pq panics on a truncated message, which must not let an impostor end the process.
	defer func() {
		if p := recover(); p != nil {
			if d.last != nil {
				_ = d.last.Close()
			}
			err = fmt.Errorf("malformed message from the server: %v", p)
		}
	}()
	return connector.Connect(ctx)
}

// dialer gives lib/pq guarded connections. lib/pq calls only DialContext.
type dialer struct {
	Connector
	last net.Conn
}

func (d *dialer) Dial(network, address string) (net.Conn, error) {
	return d.DialContext(context.Background(), network, address)
}

func (d *dialer) DialTimeout(network, address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return d.DialContext(ctx, network, address)
}

func (d *dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := d.dialTLS(ctx, network, address)
	if err != nil {
		return nil, err
	}
	d.last = conn
	return &guard{Conn: conn, policy: d.Policy}, nil
}
