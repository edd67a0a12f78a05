package netutil

import (
	"fmt"
	"net/netip"
	"regexp"
)

// hostname matches a host name. It allows underscores, which container names have.
var hostname = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9_.-]*[A-Za-z0-9_.])?$`)

// CheckHost returns an error that names the flag unless address is an IP address or a host name.
func CheckHost(flag, address string) error {
	if _, err := netip.ParseAddr(address); err == nil || hostname.MatchString(address) {
		return nil
	}
	return fmt.Errorf("%s %q is neither an IP address nor a hostname; write it without a port and without brackets",
		flag, address)
}
