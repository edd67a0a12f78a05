package main

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"stolon/internal/daemon/flagtest"
	"stolon/internal/keeper"
)

func TestFlagsMatch017(t *testing.T) { flagtest.Check(t, command(), "STKEEPER") }

func TestCommandLine(t *testing.T) {
	cluster := []string{"--cluster-name", "c", "--store-backend", "etcdv3", "--data-dir", "/nowhere"}
	type test struct {
		args []string
		env  map[string]string
		code int
		want string // on stderr, or on stdout if code is 0
	}
	tests := []test{
		{[]string{"--version"}, nil, 0, "stolon-keeper version No version defined at build time\n"},
		{[]string{"--help"}, nil, 0, "--can-be-master"},
		{nil, nil, 1, "data dir required (--data-dir)"},
		{[]string{"--data-dir", "x", "ignored"}, nil, 1, "cluster name required (--cluster-name)"},
		{
			nil, map[string]string{"STKEEPER_DATA_DIR": "x", "STKEEPER_CLUSTER_NAME": "c"},
			1, "store backend type required (--store-backend",
		},
		{[]string{"--data-dir", "x", "--cluster-name", "c", "--store-backend", "kubernetes"}, nil, 1, "--kube-resource-kind"},
		{append(cluster, "--log-level", "loud"), nil, 1, "invalid log level: loud"},
		{append(cluster, "--log-format", "xml"), nil, 1, "invalid log format: xml; text or json (--log-format)"},
		{append(cluster, "--nope"), nil, 1, "Error: unknown flag: --nope\nRun 'stolon-keeper --help' for usage."},
		{append(cluster, "--can-be-master=perhaps"), nil, 1, "Error: invalid argument \"perhaps\""},
		{nil, map[string]string{"STKEEPER_STORE_TIMEOUT": "5"}, 1, `invalid value "5" for STKEEPER_STORE_TIMEOUT`},
		{append(cluster, "--store-timeout", "0"), nil, 1, "--store-timeout must be positive"},
		{[]string{"--id", "a"}, nil, 1, "Flag --id has been deprecated, please use --uid\n"},
	}
	if os.Geteuid() == 0 {
		tests = append(tests, test{cluster, nil, 1, "must not run as root"})
	}
	for _, tt := range tests {
		var out, errout bytes.Buffer
		code := run(tt.args, func(k string) string { return tt.env[k] }, &out, &errout)
		got := errout.String()
		if code == 0 {
			got = out.String()
		}
		if code != tt.code || !strings.Contains(got, tt.want) {
			t.Errorf("stolon-keeper %q, env %q: exit code %d, stdout %q, stderr %q; want %d and %q",
				tt.args, tt.env, code, out.String(), errout.String(), tt.code, tt.want)
		}
		if code != 0 && strings.Count(errout.String(), "\tFATAL\t") != 1 {
			t.Errorf("stolon-keeper %q: stderr %q, want one fatal line", tt.args, errout.String())
		}
	}
	if _, err := os.Stat("/nowhere"); err == nil {
		t.Error("the data dir was created although the command line is invalid")
	}
}

func TestKeeperUID(t *testing.T) {
	for _, uid := range []string{"", "keeper_1", "0"} {
		if err := keeper.CheckUID(uid); err != nil {
			t.Errorf("keeper.CheckUID(%q) = %v", uid, err)
		}
	}
	for _, uid := range []string{"Keeper", "a-b", "a\n", "ä"} {
		const want = "not valid. It can contain only lower-case letters, numbers and the underscore character"
		if err := keeper.CheckUID(uid); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("keeper.CheckUID(%q) = %v", uid, err)
		}
	}
}
