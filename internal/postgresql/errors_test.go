package postgresql

import (
	"errors"
	"testing"

	"stolon/internal/cluster"
)

func TestIsHostFailure(t *testing.T) {
	for message, want := range map[string]bool{
		`could not load private key file "server.key": no start line`:                      false,
		`could not load server certificate file "/data/postgres/tls/a.crt": no start line`: false,
		`private key file "server.key" has group or world access`:                          false,
		`could not load private key file "../server.key": no start line`:                   true,
		`private key file "/etc/tls/server.key" has group or world access`:                 true,
		`could not load root certificate file "/data/postgres.crt": No such file`:          true,
		`could not access file "pg_cron": No such file or directory`:                       true,
		`could not set the cipher list (no valid ciphers available)`:                       true,
		`could not set SSL protocol version range`:                                         true,
		`ECDH: unrecognized curve name: none`:                                              true,
		`configuration file "/data/postgres/postgresql.conf" contains errors`:              true,
		`could not locate a valid checkpoint record`:                                       false,
	} {
		if got := IsHostFailure(errors.New(message), "/data/postgres", false); got != want {
			t.Errorf("IsHostFailure(%s) = %t, want %t", message, got, want)
		}
	}
}

func TestHostFaultOf(t *testing.T) {
	for message, want := range map[string]cluster.HostFault{
		"could not locate a valid checkpoint record":                       "",
		"could not write to file: No space left on device":                 cluster.HostLacksSpace,
		"wrote only 4096 of 8192 bytes at block 20; Check free disk space": cluster.HostLacksSpace,
		"could not write to file: Disk quota exceeded":                     cluster.HostLacksSpace,
		"could not create any TCP/IP sockets":                              cluster.HostLacksResource,
		`private key file "/etc/tls/server.key" has group or world access`: cluster.HostLacksTLS,
	} {
		if got := HostFaultOf("", message); got != want {
			t.Errorf("HostFaultOf(%s) = %q, want %q", message, got, want)
		}
	}
}
