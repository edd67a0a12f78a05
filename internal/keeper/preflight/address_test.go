package preflight

import (
	"fmt"
	"testing"

	"stolon/internal/postgresql/conf"
)

func TestAddresses(t *testing.T) {
	tests := []struct{ listen, advertise, want, err, warning string }{
		{"", "", "", "--pg-listen-address is required", ""},
		{"10.0.0.1", "", "10.0.0.1", "", ""},
		{"*", "10.0.0.1", "10.0.0.1", "", ""},
		{"*", "", "", "--pg-advertise-address", ""},
		{"0.0.0.0", "", "0.0.0.0", "", "loopback"},
		{"127.0.0.1", "", "127.0.0.1", "", "loopback"},
		{"::1", "", "::1", "", "loopback"},
		{"localhost", "", "localhost", "", "is not an ip address but a hostname"},
		{"10.0.0.1", "no-such-host.invalid", "no-such-host.invalid", "", "can't be resolved"},
		{"10.0.0.1, ::1", "10.0.0.1", "10.0.0.1", "", ""},
		{"10.0.0.1,::1", "", "", "--pg-advertise-address", ""},
		{"10.0.0.1", "no such host", "", "--pg-advertise-address \"no such host\" is neither", ""},
		{"a b", "10.0.0.1", "", "--pg-listen-address \"a b\" is neither", ""},
		{"$(id)", "10.0.0.1", "", "--pg-listen-address", ""},
		{"127.0.0.1:5432", "10.0.0.1", "", "without a port", ""},
		{"[::1]", "10.0.0.1", "", "without brackets", ""},
	}
	for _, tt := range tests {
		c := &Config{Options: withSetup(conf.Setup{ListenAddress: tt.listen, AdvertiseAddress: tt.advertise, Port: "6000"})}
		l, logged := newLogger()
		err := c.checkAddresses(t.Context(), l)
		if !errorMatches(err, tt.err) {
			t.Errorf("checkAddresses of %q, %q = %v, want %q", tt.listen, tt.advertise, err, tt.err)
		}
		if err == nil && (c.AdvertiseAddress != tt.want || c.AdvertisePort != "6000") {
			t.Errorf("%q, %q is advertised as %s:%s", tt.listen, tt.advertise, c.AdvertiseAddress, c.AdvertisePort)
		}
		if !logMatches(logged, tt.warning) {
			t.Errorf("%q, %q logged %q, want %q", tt.listen, tt.advertise, logged, tt.warning)
		}
	}
}

func TestPorts(t *testing.T) {
	for _, port := range []string{"", "abc", "0", "-1", "99999", " 5432"} {
		c := &Config{Options: withSetup(conf.Setup{ListenAddress: "10.0.0.1", Port: port})}
		l, _ := newLogger()
		want := fmt.Sprintf("--pg-port %q is not a number from 1 to 65535", port)
		if err := c.checkAddresses(t.Context(), l); err == nil || err.Error() != want {
			t.Errorf("checkAddresses with port %q = %v", port, err)
		}
		c = &Config{Options: withSetup(conf.Setup{ListenAddress: "10.0.0.1", Port: "5432", AdvertisePort: port})}
		if err := c.checkAddresses(t.Context(), l); port != "" && !errorMatches(err, "--pg-advertise-port") {
			t.Errorf("checkAddresses with advertised port %q = %v", port, err)
		}
	}
}
