package preflight

import (
	"cmp"
	"context"
	"crypto/rand"
	"net"
	"slices"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/netutil"
	"stolon/internal/peer"
)

// PeerConfig has the flags of the peer port. The addresses default to those of PostgreSQL.
type PeerConfig struct {
	ListenAddress    string
	Port             string
	AdvertiseAddress string
	AdvertisePort    string
}

// check validates the flags, and fills in the default port.
func (p *PeerConfig) check() error {
	p.Port = cmp.Or(p.Port, strconv.Itoa(peer.DefaultPort))
	err := cmp.Or(checkPort("--peer-port", p.Port), checkPort("--peer-advertise-port", cmp.Or(p.AdvertisePort, p.Port)))
	if p.ListenAddress != "" && p.ListenAddress != "*" {
		err = cmp.Or(err, netutil.CheckHost("--peer-listen-address", p.ListenAddress))
	}
	if p.AdvertiseAddress != "" {
		err = cmp.Or(err, netutil.CheckHost("--peer-advertise-address", p.AdvertiseAddress))
	}
	return err
}

// ListenPeer opens the peer port after Run, and returns how other processes reach it. A keeper works without a peer
// port, so a failure is only logged; the listener is then nil.
func (c *Config) ListenPeer(ctx context.Context, log *zap.Logger) (net.Listener, cluster.Peer) {
	const noPeerPort = "no peer port: clients are not served during a store outage (--peer-listen-address, --peer-port)"
	wanted, _ := strconv.Atoi(c.PeerPort.Port) // both were validated
	postgresPort, _ := strconv.Atoi(c.Port)
	tcp, err := peer.Listen(ctx, c.peerListenHost(), wanted, postgresPort) // PostgreSQL may not be running yet
	if err != nil {
		log.Warn(noPeerPort, zap.Error(err))
		return nil, cluster.Peer{}
	}
	l, fingerprint, err := peer.ListenTLS(tcp)
	if err != nil {
		_ = tcp.Close()
		log.Warn(noPeerPort, zap.Error(err))
		return nil, cluster.Peer{}
	}

	port := cmp.Or(c.PeerPort.AdvertisePort, c.PeerPort.Port)
	if opened := l.Addr().(*net.TCPAddr).Port; opened != wanted {
		port = strconv.Itoa(opened)
		log.Info("the peer port is in use or equals --pg-port, listening on another (--peer-port)", zap.Int("port", opened))
	}
	address := net.JoinHostPort(cmp.Or(c.PeerPort.AdvertiseAddress, c.AdvertiseAddress), port)
	return l, cluster.Peer{Address: address, Fingerprint: fingerprint, Token: rand.Text()}
}

// peerListenHost returns the one address to listen on, or "" for all. If PostgreSQL listens on several addresses, that
// is the advertised address, or else the first.
func (c *Config) peerListenHost() string {
	hosts := strings.Split(strings.ReplaceAll(cmp.Or(c.PeerPort.ListenAddress, c.ListenAddress), " ", ""), ",")
	switch {
	case slices.Contains(hosts, "*"):
		return ""
	case slices.Contains(hosts, c.AdvertiseAddress):
		return c.AdvertiseAddress
	default:
		return hosts[0]
	}
}
