package main

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/daemon/flagtest"
)

func TestFlagsMatch017(t *testing.T) { flagtest.Check(t, command(), "STPROXY") }

func TestInvalidCommandLines(t *testing.T) {
	cluster := []string{"--cluster-name", "c", "--store-backend", "etcdv3"}
	tests := []struct {
		args []string
		want string
	}{
		{nil, "cluster name required (--cluster-name)"},
		{append(cluster, "--tcp-keepalive-idle=-1"), "tcp keepalive idle value must be greater or equal to 0"},
		{append(cluster, "--tcp-keepalive-count=-1"), "tcp keepalive count value must be greater or equal to 0"},
		{append(cluster, "--tcp-keepalive-interval=-1"), "tcp keepalive interval value must be greater or equal to 0"},
		{append(cluster, "--port", "abc"), `--port "abc" is not a number from 0 to 65535`},
		{append(cluster, "--port=-1"), `--port "-1" is not a number from 0 to 65535`},
		{append(cluster, "--port", "99999"), `--port "99999" is not a number from 0 to 65535`},
		{
			append(cluster, "--listen-address", "127.0.0.1:5432"),
			`--listen-address "127.0.0.1:5432" is neither an IP address nor a hostname`,
		},
		{append(cluster, "--listen-address", "[::1]"), `--listen-address "[::1]" is neither an IP address nor a hostname`},
		{append(cluster, "--hold-timeout=-1s"), "--hold-timeout must be 0 or more, such as 30s"},
		{append(cluster, "--shutdown-timeout=-1s"), "--shutdown-timeout must be 0 or more"},
		{append(cluster, "--replica-port=x"), `--replica-port "x" is not a number`},
		{append(cluster, "--replica-port=5432"), "--replica-port and --port are both 5432"},
		{append(cluster, "--replica-max-lag=10s"), `--replica-max-lag "10s" is not a size`},
		{append(cluster, "--allowed-networks=::1,10.0.0.0/33"), `--allowed-networks: "10.0.0.0/33" is not a network`},
		{append(cluster, "--max-connections=-1"), "--max-connections must be 0 or more"},
		{append(cluster, "--max-connections-per-source=-1"), "--max-connections-per-source must be 0 or more"},
		{
			append(cluster, "--store-endpoints", "ftp://a"),
			"cannot create cluster checker: cannot create kv store: endpoints scheme must be http or https",
		},
		{append(cluster, "--metrics-listen-address", "nonsense"), "cannot serve metrics (--metrics-listen-address nonsense)"},
		{
			append(cluster, "--metrics-listen-address=127.0.0.1:0", "--web-config-file=/none"),
			"invalid --web-config-file /none",
		},
		{[]string{"--healthcheck"}, "--healthcheck needs the daemon's --metrics-listen-address"},
		{[]string{"--healthcheck", "ready"}, `unknown argument "ready"; write --healthcheck=ready`},
		{
			[]string{"--healthcheck=ready", "--metrics-listen-address=127.0.0.1:1"},
			"--healthcheck at --metrics-listen-address 127.0.0.1:1: ",
		},
	}
	for _, tt := range tests {
		flagtest.Run(run).ExpectFatal(t, tt.want, tt.args...)
	}
}

func TestKeepAlive(t *testing.T) {
	tests := []struct {
		o    options
		want net.KeepAliveConfig
	}{
		{options{}, net.KeepAliveConfig{Enable: true}}, // Go's defaults
		{
			options{keepAliveIdle: 1, keepAliveCount: 2, keepAliveInterval: 3},
			net.KeepAliveConfig{Enable: true, Idle: time.Second, Count: 2, Interval: 3 * time.Second},
		},
	}
	for _, tt := range tests {
		if got := tt.o.keepAlive(); got != tt.want {
			t.Errorf("keepAlive = %+v, want %+v", got, tt.want)
		}
	}
}

func TestProxyWaitsForUnreachableStore(t *testing.T) {
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("topsecret"), 0o644); err != nil {
		t.Fatal(err)
	}
	log := flagtest.Run(run).WithoutStore(t, "proxy uid",
		"--port", "0", "--store-username", "u", "--store-password-file", password)
	if !strings.Contains(log, "chmod 0640 or 0600") || strings.Contains(log, "topsecret") {
		t.Errorf("want a warning about the world-readable password file, without the password; got %s", log)
	}
}
