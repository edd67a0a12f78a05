package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/daemon/flagtest"
)

func TestFlagsMatch017(t *testing.T) { flagtest.Check(t, command(), "STSENTINEL") }

func specFile(t *testing.T, content string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "spec.json")
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestInvalidCommandLines(t *testing.T) {
	cluster := []string{"--cluster-name", "c", "--store-backend", "etcdv3"}
	spec := func(content string) []string {
		return append(cluster, "--initial-cluster-spec", specFile(t, content))
	}
	tests := []struct {
		args []string
		want string
	}{
		{nil, "cluster name required (--cluster-name)"},
		{
			append(cluster, "--store-endpoints", "http://a:1,https://b:1"),
			"cannot create sentinel: cannot create kv store: all the endpoints must have the same scheme",
		},
		{append(cluster, "--metrics-listen-address", "nonsense"), "cannot serve metrics (--metrics-listen-address nonsense)"},
		{
			append(cluster, "--initial-cluster-spec", "/nowhere/x"),
			"cannot create sentinel: cannot read provided initial cluster config file: open /nowhere/x",
		},
		{spec(""), "cannot create sentinel: cannot parse provided initial cluster config: unexpected end of JSON input"},
		{spec("null"), "cannot create sentinel: cannot parse provided initial cluster config: "},
		{
			spec(`{"sleepInterval":5}`),
			"cannot create sentinel: cannot parse provided initial cluster config: sleepInterval: ",
		},
		{
			spec(`{"initMode":"new","pgParameters":{"work mem":"1"}}`),
			`cannot create sentinel: invalid initial cluster: pgParameters: "work mem" is not a valid parameter name`,
		},
		{spec("{}"), "cannot create sentinel: invalid initial cluster: initMode undefined"},
	}
	for _, tt := range tests {
		flagtest.Run(run).ExpectFatal(t, tt.want, tt.args...)
	}
}

// A sentinel of 0.17 starts with such a file, so an upgraded one must too.
func TestInitialSpecOf017IsAccepted(t *testing.T) {
	spec := specFile(t, `{"initMode":"new","deadKeeperRemovalInterval":"0s"}`)
	log := flagtest.Run(run).WithoutStore(t, "\tERROR\t", "--initial-cluster-spec", spec)
	if !strings.Contains(log, "deadKeeperRemovalInterval must be between") {
		t.Errorf("no warning about the value:\n%s", log)
	}
}

// The cluster may exist, and then needs its sentinel.
func TestInitialSpecPastALimitDoesNotPreventTheStart(t *testing.T) {
	spec := specFile(t, `{"initMode":"new"}`+strings.Repeat(" ", 2<<20))
	log := flagtest.Run(run).WithoutStore(t, "127.0.0.1", "--initial-cluster-spec", spec)
	if !strings.Contains(log, "larger than 1024 KiB") {
		t.Errorf("no error about the limit:\n%s", log)
	}
}

func TestSentinelWaitsForUnreachableStore(t *testing.T) {
	flagtest.Run(run).WithoutStore(t, "\tERROR\t",
		"--initial-cluster-spec", specFile(t, `{"initMode":"new"}`), "--metrics-listen-address", "127.0.0.1:0")
}
