package kubernetes_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/store/kv/kubernetes"
	"stolon/tests/lib/servers"
)

// printCredentials is the end of a plugin's script. Its token has expired if $expired is set.
const printCredentials = `
echo '{"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential",
	"status": {"token": "t"'"${expired:+, \"expirationTimestamp\": \"2000-01-01T00:00:00Z\"}"'}}'`

// openWithPlugin returns a client of an empty namespace, whose credential plugin is the script. The script runs in dir,
// where it first appends a line to the file "runs". The server rejects the token if dir has the file "revoked".
func openWithPlugin(t *testing.T, dir, script string, timeout time.Duration) *kubernetes.Backend {
	t.Helper()
	server := servers.ServeKubernetes(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer t" {
			t.Errorf("a request has the credentials %q", r.Header.Get("Authorization"))
		}
		w.Header().Set("Content-Type", "application/json")
		if _, err := os.Stat(filepath.Join(dir, "revoked")); err == nil {
			w.WriteHeader(http.StatusUnauthorized)
		} else if strings.Contains(r.URL.Path, "configmaps") {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, `{"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": 404,
			"details": {"kind": "configmaps"}}`)
	}))
	config := fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "c",
		"clusters": [{"name": "c", "cluster": {"server": %q, "insecure-skip-tls-verify": true}}],
		"contexts": [{"name": "c", "context": {"cluster": "c", "user": "c", "namespace": "n"}}],
		"users": [{"name": "c", "user": {"exec": {"apiVersion": "client.authentication.k8s.io/v1",
			"interactiveMode": "Never", "command": "sh", "args": ["-c", %q]}}}]}`,
		server.Endpoint, "cd "+dir+"; echo >>runs; "+script)

	b, err := kubernetes.Open(kubernetes.Config{
		Kubeconfig: servers.TempFile(t, "kubeconfig", config),
		Cluster:    "c", NoPodAnnotations: true, Timeout: timeout,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

func TestFailingCredentialPluginIsNamedAndNotRepeated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, err := openWithPlugin(t, dir, "exit 1", time.Minute).Get(t.Context(), "c/clusterdata")
	if err == nil || !strings.Contains(err.Error(), "credential plugin has failed") {
		t.Errorf("got error %v, want it to name the plugin", err)
	}
	if runs, _ := os.ReadFile(filepath.Join(dir, "runs")); len(runs) != 2 {
		t.Errorf("the plugin ran %d times, want 2: at the start and for the request", len(runs))
	}
}

func TestFirstLoginMayTakeLongerThanARequest(t *testing.T) {
	t.Parallel()
	b := openWithPlugin(t, t.TempDir(), "sleep 4"+printCredentials, 3*time.Second)
	if _, err := b.Get(t.Context(), "c/clusterdata"); err != nil {
		t.Error(err)
	}
}

func TestHangingCredentialPluginEndsInATimeout(t *testing.T) {
	t.Parallel()
	for cause, prefix := range map[string]string{"expired": "expired=1; ", "revoked": ""} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			hang := filepath.Join(dir, "hang")
			b := openWithPlugin(t, dir, prefix+"while [ -e hang ]; do sleep 0.1; done"+printCredentials, time.Second)
			servers.WriteFile(t, hang, "")
			defer os.Remove(hang)
			servers.WriteFile(t, filepath.Join(dir, cause), "")

			_, err := b.Get(t.Context(), "c/clusterdata")
			if err == nil || !strings.Contains(err.Error(), "credential plugin sh has not finished") {
				t.Errorf("got error %v, want it to name the plugin", err)
			}
		})
	}
}
