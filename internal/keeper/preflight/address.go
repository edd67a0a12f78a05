package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/netutil"
)

// checkAddresses validates the addresses and ports, and fills in the defaults of the advertised ones.
func (c *Config) checkAddresses(ctx context.Context, log *zap.Logger) error {
	if c.ListenAddress == "" {
		return errors.New("--pg-listen-address is required")
	}
	c.AdvertiseAddress = cmp.Or(c.AdvertiseAddress, c.ListenAddress)
	c.AdvertisePort = cmp.Or(c.AdvertisePort, c.Port)
	if c.AdvertiseAddress == "*" {
		return errors.New("--pg-listen-address * needs a --pg-advertise-address at which others reach this host")
	}

	err := cmp.Or(
		checkListenAddresses(c.ListenAddress),
		netutil.CheckHost("--pg-advertise-address", c.AdvertiseAddress),
		checkPort("--pg-port", c.Port),
		checkPort("--pg-advertise-port", c.AdvertisePort),
		c.PeerPort.check(),
	)
	if err != nil {
		return err
	}
	warnIfUnreachable(ctx, log, c.AdvertiseAddress)
	return nil
}

// checkListenAddresses validates a list in the format of PostgreSQL's listen_addresses.
func checkListenAddresses(list string) error {
	for address := range strings.SplitSeq(list, ",") {
		address = strings.TrimSpace(address)
		if address == "*" {
			continue
		}
		if err := netutil.CheckHost("--pg-listen-address", address); err != nil {
			return err
		}
	}
	return nil
}

func checkPort(flag, port string) error {
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("%s %q is not a number from 1 to 65535", flag, port)
	}
	return nil
}

// warnIfUnreachable logs a warning if other hosts may be unable to use the advertised address.
func warnIfUnreachable(ctx context.Context, log *zap.Logger, address string) {
	log = log.With(zap.String("address", address))

	ips := []string{address}
	if net.ParseIP(address) == nil {
		var err error
		if ips, err = net.DefaultResolver.LookupHost(ctx, address); err != nil {
			log.Warn("provided --pg-advertise-address can't be resolved", zap.Error(err))
			return
		}
		log.Warn("provided --pg-advertise-address is not an ip address but a hostname, " +
			"which others may resolve differently: better use an ip address")
	}

	for _, s := range ips {
		if ip := net.ParseIP(s); ip != nil && (ip.IsLoopback() || ip.IsUnspecified()) {
			log.Warn("provided --pg-advertise-address is a loopback ip: other hosts will not reach it", zap.String("ip", s))
			return
		}
	}
}
