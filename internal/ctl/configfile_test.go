package ctl

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/daemon"
	"stolon/internal/store"
)

func TestConfigFile(t *testing.T) {
	const config = `# A comment's quote isn't closed.
STOLON_CLUSTER_NAME="main"
STOLON_STORE_BACKEND='etcdv3'
#STOLON_STORE_BACKEND=consul
STOLON_STORE_ENDPOINTS=a:1,\
b:1
STOLONCTL_STORE_KEY=ctl.key
STOLON_STORE_KEY=shared.key
STKEEPER_STORE_KEY=keeper.key
`
	const login = "STOLON_STORE_USERNAME=ann\nSTOLONCTL_STORE_PASSWORD_FILE=password\n"
	tests := []struct {
		name, args, extraLines string
		env                    map[string]string
		want                   string
	}{
		{name: "nothing given", args: "status", want: "[main etcdv3 a:1,b:1 ctl.key ]"},
		{name: "register", args: "register", want: "[main etcdv3 a:1,b:1 ctl.key ]"},
		{name: "key as a flag", args: "status --store-key my.key", want: "[main etcdv3 a:1,b:1 my.key ]"},
		{
			name: "key as a variable", args: "status", env: map[string]string{"STOLON_STORE_KEY": "my.key"},
			want: "[main etcdv3 a:1,b:1 my.key ]",
		},
		{name: "the file's password", args: "status", extraLines: login, want: "ctl.key password]"},
		{
			name: "another password", args: "status", extraLines: login,
			env: map[string]string{"STOLONCTL_STORE_PASSWORD": "secret"}, want: "ctl.key ]",
		},
		{name: "another cluster", args: "status --cluster-name x --store-backend consul", want: "[x consul   ]"},
		{name: "only a name", args: "status --cluster-name x", want: "is not read, because --cluster-name"},
		{name: "empty name", args: "status --cluster-name=", want: "cluster name required"},
		{name: "only a namespace", args: "status --kube-namespace x", want: "cluster name required"},
		{
			name: "only a store", args: "status", env: map[string]string{"STOLON_STORE_ENDPOINTS": "c:1"},
			want: "is not read, because --store-endpoints",
		},
		{name: "open quote", args: "status", extraLines: `STOLON_STORE_PREFIX="x`, want: "cluster.env: line 10 is"},
		{name: "invalid value", args: "status", extraLines: "STOLON_STORE_TIMEOUT=5", want: "for STOLON_STORE_TIMEOUT"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			f.env = tt.env
			var stderr strings.Builder
			sys := f.system(nil, io.Discard, &stderr)
			sys.ConfigFile = filepath.Join(t.TempDir(), "cluster.env")
			if err := os.WriteFile(sys.ConfigFile, []byte(config+tt.extraLines), 0o600); err != nil {
				t.Fatal(err)
			}
			sys.OpenStore = func(c *daemon.CommonFlags) (*store.Client, error) {
				return nil, fmt.Errorf("%v", []string{c.ClusterName, c.Backend, c.Endpoints, c.KeyFile, c.Password.File})
			}

			Run(strings.Fields(tt.args), sys)
			if !strings.Contains(stderr.String(), tt.want) {
				t.Errorf("stolonctl %s printed %q, want %q", tt.args, stderr.String(), tt.want)
			}
		})
	}
}

func TestUnreadableCredentialsSuggestSudo(t *testing.T) {
	var stderr strings.Builder
	sys := newFixture(t).system(nil, io.Discard, &stderr)
	sys.OpenStore = func(*daemon.CommonFlags) (*store.Client, error) {
		return nil, fmt.Errorf("open stolonctl.key: %w", os.ErrPermission)
	}

	Run([]string{"status", "--cluster-name=main", "--store-backend=etcdv3"}, sys)
	if want := "with sudo"; !strings.Contains(stderr.String(), want) {
		t.Errorf("stolonctl status printed %q, want %q", stderr.String(), want)
	}
}
