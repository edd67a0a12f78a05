package ctl

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

func TestInvalidStoreFlags(t *testing.T) {
	f := newFixture(t)
	f.env = map[string]string{}
	f.mustFail("cluster name required", "", "status")
	f.mustFail("store backend type required", "", "spec", "--cluster-name", "x")
	f.mustFail(`Unknown store backend: "redis"`, "", "--store-backend", "redis", "spec", "--cluster-name", "x")
	f.env["STOLONCTL_STORE_TIMEOUT"] = "5"
	f.mustFail(`invalid value "5" for STOLONCTL_STORE_TIMEOUT`, "", "version")
}

func TestCommandLine(t *testing.T) {
	f := newFixture(t)
	f.env = nil
	if out := f.mustRun(""); !strings.Contains(out, "failkeeper") {
		t.Errorf("stolonctl alone printed %q", out)
	}
	if out := f.mustRun("", "clusterdata"); !strings.Contains(out, "write") {
		t.Errorf("stolonctl clusterdata printed %q", out)
	}
	for args, want := range map[string]string{
		"version":            "stolonctl version No version defined at build time\n",
		"version and more":   "stolonctl version No version defined at build time\n",
		"--version":          "stolonctl version No version defined at build time\n",
		"register --version": "register version No version defined at build time\n",
	} {
		if out := f.mustRun("", strings.Fields(args)...); out != want {
			t.Errorf("stolonctl %s printed %q, want %q", args, out, want)
		}
	}
	f.mustFail("Error: unknown command \"stat\" for \"stolonctl\"\nDid you mean status?\nRun 'stolonctl --help' "+
		"for usage.\n", "", "stat")
	f.mustFail("Error: unknown flag: --nope\nRun 'stolonctl status --help' for usage.", "", "status", "--nope")
	f.mustFail("Error: unknown shorthand flag: 'v' in -v", "", "-v")
	for args, want := range map[string]string{ // REG-C1 to REG-C5
		"register --store-backend etcdv3":                                         "cluster name required",
		"register --cluster-name c":                                               "store backend type required",
		"register --cluster-name c --store-backend etcdv3 --register-backend zoo": `unknown register backend: "zoo"`,
		"register --cluster-name c --store-backend etcdv3 --register-endpoints " +
			"http://127.0.0.1:1,http://127.0.0.1:2": "consul does not support multiple endpoints: " +
			"http://127.0.0.1:1,http://127.0.0.1:2",
		"register --cluster-name c --store-backend etcdv3 --register-endpoints 127.0.0.1:8500": "--register-endpoints",
		"register --cluster-name c --store-backend etcdv3 --log-level loud":                    "invalid log level: loud",
	} {
		f.mustFail(want, "", strings.Fields(args)...)
	}
}

// The leading sentinel writes concurrently. An update must neither get lost nor overwrite its changes.
func TestUpdatesAreRetriedAfterConflicts(t *testing.T) {
	for _, args := range [][]string{
		{"update", "-p", `{"maxStandbys":3}`}, {"failkeeper", "keeper0"}, {"removekeeper", "keeper0"},
	} {
		f := newFixture(t)
		f.load("async")
		if args[0] == "removekeeper" {
			f.markStopping(args[1])
		}
		writes := 0
		f.hook = func(_ context.Context, r memory.Request) error {
			if r.Kind == memory.Commit && r.Stage == memory.Before && writes < 5 {
				writes++
				cd := f.data()
				cd.Proxy.Generation++
				f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
			}
			return nil
		}
		before := f.data().Proxy.Generation
		if r := f.run("", args...); r.code != 0 {
			t.Errorf("%q: %+v", args, r)
		}
		cd := f.data()
		if cd.Proxy.Generation != before+5 {
			t.Errorf("%q undid writes of others", args)
		}
		k := cd.Keepers["keeper0"]
		done := map[string]bool{
			"update": cd.Cluster.Spec.MaxStandbys != nil, "failkeeper": k != nil && k.Status.ForceFail, "removekeeper": k == nil,
		}[args[0]]
		if !done {
			t.Errorf("%q did nothing", args)
		}
	}
}

// If the store never answers, a command fails after a few store timeouts.
func TestNoCommandHangs(t *testing.T) {
	f := newFixture(t)
	f.hook = func(ctx context.Context, _ memory.Request) error {
		<-ctx.Done()
		return ctx.Err()
	}
	for _, args := range [][]string{{"status"}, {"spec"}, {"failkeeper", "k"}, {"init", "-y"}, {"clusterdata", "read"}} {
		began := time.Now()
		if r := f.run("", append(args, "--store-timeout", "10ms")...); r.code != 1 || time.Since(began) > 5*time.Second {
			t.Errorf("stolonctl %q without a store: %+v after %s", args, r, time.Since(began))
		}
	}
}

// fullDisk fails every write.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

func TestExtraArgumentsAndFailedOutputAreErrors(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.mustFail(`Error: unknown command "bogus" for "stolonctl clusterdata"`, "", "clusterdata", "bogus")
	for _, command := range []string{"status", "spec", "clusterdata read", "clusterdata write", "promote", "switchover"} {
		f.mustFail(`too many arguments: ["more"]`, "", append(strings.Fields(command), "more")...)
	}
	for _, command := range []string{"status", "status -f json", "spec", "clusterdata read", "version", "--help"} {
		f.stdout = fullDisk{}
		f.mustFail("cannot write the output: no space left on device", "", strings.Fields(command)...)
	}
}

func TestEachCommandHasExamples(t *testing.T) {
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		if cmd.Example == "" {
			t.Errorf("%q has no example in its help", cmd.CommandPath())
		}
		for _, c := range cmd.Commands() {
			check(c)
		}
	}
	check(newRootCommand(&env{}))
}

func TestUnknownVariablesAreNamedWithoutTheirValues(t *testing.T) {
	var stdout, stderr strings.Builder
	sys := newFixture(t).system(strings.NewReader(""), &stdout, &stderr)
	sys.Environ = []string{
		"STOLONCTL_YES=s3cret", "STOLONCTL_STORE_PASSWORD=s3cret", statusFormatVariable + "=json", "STKEEPER_UID=a",
	}

	code := Run([]string{"version"}, sys)
	const want = "WARNING: unknown environment variables are ignored: STOLONCTL_YES;"
	if code != 0 || !strings.HasPrefix(stderr.String(), want) || strings.Contains(stderr.String(), "s3cret") {
		t.Errorf("got exit code %d and %q, want 0 and %q", code, stderr.String(), want)
	}
}
