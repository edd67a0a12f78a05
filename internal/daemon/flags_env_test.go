package daemon_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"stolon/internal/daemon"
)

func env(m map[string]string) func(string) string { return func(k string) string { return m[k] } }

// errorMatches reports whether err contains want. If that is "", err must be nil.
func errorMatches(err error, want string) bool {
	if want == "" {
		return err == nil
	}
	return err != nil && strings.Contains(err.Error(), want)
}

// parse applies the environment and then the arguments to a daemon's flags. It also returns what was printed.
func parse(vars map[string]string, args ...string) (*pflag.FlagSet, string, error) {
	var out bytes.Buffer
	fs := pflag.NewFlagSet("x", pflag.ContinueOnError)
	fs.SetOutput(&out)
	new(daemon.Flags).Add(fs)

	err := daemon.FlagsFromEnv(fs, "STKEEPER", env(vars))
	if err == nil {
		err = fs.Parse(args)
	}
	return fs, out.String(), err
}

func wantValues(t *testing.T, fs *pflag.FlagSet, want map[string]string) {
	t.Helper()
	for name, value := range want {
		if got := fs.Lookup(name).Value.String(); got != value {
			t.Errorf("--%s = %q, want %q", name, got, value)
		}
	}
}

func TestFromEnvReadsTheProgramsVariables(t *testing.T) {
	fs, out, err := parse(map[string]string{
		"STKEEPER_CLUSTER_NAME":  "a",
		"STKEEPER_STORE_TIMEOUT": "1m",
		"STKEEPER_STORE_PREFIX":  "",
		"STKEEPER_LOG_COLOR":     "false",
		"STKEEPER_DEBUG":         "1",
		"STPROXY_LOG_LEVEL":      "error",
	}, "--cluster-name=b")
	if err != nil {
		t.Fatal(err)
	}

	wantValues(t, fs, map[string]string{
		"cluster-name": "b", "store-timeout": "1m0s", "store-prefix": "stolon/cluster", "debug": "true", "log-level": "info",
	})
	if !fs.Changed("log-color") {
		t.Error("a flag from the environment doesn't count as changed")
	}
	if fs.Changed("store-prefix") {
		t.Error("a flag whose variable is empty counts as changed")
	}
	if out != "" {
		t.Errorf("a deprecated flag from the environment printed %q, want nothing", out)
	}
}

func TestFromEnvReadsSharedVariables(t *testing.T) {
	fs, _, err := parse(map[string]string{
		"STOLON_CLUSTER_NAME":    "all",
		"STOLON_STORE_BACKEND":   "consul",
		"STKEEPER_STORE_BACKEND": "etcdv3",
		"STOLON_LOG_LEVEL":       "error",
		"STOLON_STORE_KEY":       "k",
	}, "--store-key=mine")
	if err != nil {
		t.Fatal(err)
	}
	wantValues(t, fs, map[string]string{
		"cluster-name": "all", "store-backend": "etcdv3", "log-level": "info", "store-key": "mine",
	})
}

func TestDeprecatedFlagPrintsNotice(t *testing.T) {
	const want = "Flag --debug has been deprecated, use --log-level=debug instead\n"
	if _, out, err := parse(nil, "--debug"); err != nil || out != want {
		t.Errorf("--debug printed %q, %v, want %q", out, err, want)
	}
}

func TestFromEnvReportsTheLastInvalidValue(t *testing.T) {
	_, _, err := parse(map[string]string{"STKEEPER_LOG_COLOR": "x", "STKEEPER_STORE_TIMEOUT": "5"})
	if want := `invalid value "5" for STKEEPER_STORE_TIMEOUT: `; err == nil || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestCommonCheck(t *testing.T) {
	tests := []struct{ name, backend, want string }{
		{"", "", "cluster name required"},
		{"c", "", "store backend type required"},
		{"c", "x", `Unknown store backend: "x"`},
		{"c", "etcdv3", ""},
		{"c", "etcdv2", "etcdv3"},
		{"c", "etcd", "etcdv3"},
		{"c", "consul", ""},
		{"c", "kubernetes", "--kube-resource-kind"},
	}
	for _, tt := range tests {
		c := daemon.CommonFlags{}
		c.ClusterName, c.Backend, c.Timeout = tt.name, tt.backend, time.Second
		if err := c.Check(); !errorMatches(err, tt.want) {
			t.Errorf("Check of cluster %q, backend %q = %v, want %q", tt.name, tt.backend, err, tt.want)
		}
	}
	c := daemon.CommonFlags{ClusterName: "c", Backend: "etcdv3"}
	if err := c.Check(); err == nil || !strings.Contains(err.Error(), "--store-timeout") {
		t.Errorf("Check without a timeout = %v", err)
	}
}

func TestStorePassword(t *testing.T) {
	const user, file = "--store-username=u", "--store-password-file=/f"
	tests := []struct {
		name string
		vars map[string]string
		args []string
		want string // the error of Check; "" for none
	}{
		{"by file", nil, []string{user, file}, ""},
		{"by environment", map[string]string{"STPROXY_STORE_PASSWORD": "topsecret"}, []string{user}, ""},
		{
			"all by environment",
			map[string]string{"STPROXY_STORE_USERNAME": "u", "STPROXY_STORE_PASSWORD_FILE": "/f"},
			nil, "",
		},
		{"by the shared variable", map[string]string{"STOLON_STORE_PASSWORD": "topsecret"}, []string{user}, ""},
		{
			"own variable and shared file",
			map[string]string{"STPROXY_STORE_PASSWORD": "topsecret", "STOLON_STORE_PASSWORD_FILE": "/f"},
			[]string{user}, "",
		},
		{
			"of another program",
			map[string]string{"STKEEPER_STORE_PASSWORD": "topsecret"},
			[]string{user}, "--store-username is given without a password",
		},
		{
			"both",
			map[string]string{"STPROXY_STORE_PASSWORD": "topsecret"},
			[]string{user, file}, "only one of --store-password-file and STPROXY_STORE_PASSWORD",
		},
		{"none", nil, []string{user}, "give --store-password-file"},
		{
			"without a user",
			map[string]string{"STPROXY_STORE_PASSWORD": "topsecret"},
			nil, "(STPROXY_STORE_PASSWORD) without --store-username",
		},
		{"for Consul", nil, []string{"--store-backend=consul", user, file}, "--store-token-file"},
		{"as an argument", nil, []string{user, "--store-password=topsecret"}, "unknown flag: --store-password"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var c daemon.CommonFlags
			fs := pflag.NewFlagSet("x", pflag.ContinueOnError)
			fs.SetOutput(new(bytes.Buffer))
			c.Add(fs)
			err := daemon.FlagsFromEnv(fs, "STPROXY", env(tt.vars))
			if err == nil {
				err = fs.Parse(append([]string{"--cluster-name=c", "--store-backend=etcdv3"}, tt.args...))
			}
			if err == nil {
				err = c.Check()
			}
			if !errorMatches(err, tt.want) {
				t.Errorf("Check = %v, want %q", err, tt.want)
			}
			if text := fmt.Sprint(err) + fmt.Sprintf("%+v %#v", c, c); strings.Contains(text, "topsecret") {
				t.Errorf("the password is shown: %s", text)
			}
		})
	}
}
