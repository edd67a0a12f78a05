//go:build integration

package integration

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// With TLS, client certificates and a password, no path of any daemon answers a client that lacks
// one of them, while --healthcheck keeps working.
func TestWebConfigProtectsEveryPath(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name, content string) string {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	ca := certs.New(t, dir, "ca")
	ca.Sign("server")
	clientCert, clientKey := ca.Sign("client")
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	webConfig := "--web-config-file=" + write("web.yaml", `
tls_server_config:
  {cert_file: server.crt, key_file: server.key, client_auth_type: RequireAndVerifyClientCert, client_ca_file: ca.pem}
basic_auth_users: {monitor: "`+string(hash)+`"}`)

	var daemons []checked
	flags := func(name, program string) []string {
		d := checked{name, os.Getenv(program), fmt.Sprintf("127.0.0.1:%d", servers.Port(t))}
		daemons = append(daemons, d)
		return []string{d.flag(), webConfig}
	}
	c := harness.New(t)
	keeper := c.AddKeeper()
	keeper.Flags = append(keeper.Flags, flags("keeper", "STKEEPER_BIN")...)
	keeper.Start()
	sentinel := c.AddSentinel(c.WriteSpec(harness.FastSpec(nil)))
	sentinel.Flags = flags("sentinel", "STSENTINEL_BIN")
	sentinel.Start()
	proxy := c.AddProxy()
	proxy.Flags = flags("proxy", "STPROXY_BIN")
	proxy.Start()
	c.AwaitHealthy(3*waitTimeout, 1)

	awaitReady := func(d checked) {
		t.Helper()
		harness.Await(t, waitTimeout, d.name+" is ready", func() (string, bool) {
			out, err := exec.Command(d.program, "--healthcheck=ready", d.flag(), webConfig).CombinedOutput()
			return string(out), err == nil
		})
	}

	pair, err := tls.LoadX509KeyPair(clientCert, clientKey)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	if pem, err := os.ReadFile(ca.File); err != nil || !roots.AppendCertsFromPEM(pem) {
		t.Fatalf("read %s: %v", ca.File, err)
	}
	served := func(url string, certificates ...tls.Certificate) bool {
		conf := &tls.Config{RootCAs: roots, Certificates: certificates}
		client := &http.Client{
			Timeout:   waitTimeout,
			Transport: &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true},
		}
		resp, err := client.Get(url)
		if err != nil {
			return false
		}
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	}
	for _, d := range daemons {
		awaitReady(d)
		// As the health check of a sentinel's image, which has only the address.
		if out, ok := d.healthcheck("--healthcheck"); !ok {
			t.Errorf("%s --healthcheck without --web-config-file fails: %s", d.name, out)
		}
		paths := []string{"/metrics", "/healthz", "/readyz"}
		if d.name == "sentinel" {
			paths = append(paths, "/")
		}
		for _, path := range paths {
			target := d.address + path
			if !served("https://monitor:secret@"+target, pair) {
				t.Errorf("%s doesn't serve %s with all credentials", d.name, path)
			}
			for lacking, got := range map[string]bool{
				"TLS":                  served("http://monitor:secret@" + target),
				"a client certificate": served("https://monitor:secret@" + target),
				"a password":           served("https://"+target, pair),
				"the right password":   served("https://monitor:wrong@"+target, pair),
			} {
				if got {
					t.Errorf("%s serves %s without %s", d.name, path, lacking)
				}
			}
		}
	}

	// An invalid file closes the port, and must not get the daemons restarted.
	write("web.yaml", "basic_auth_user: {}")
	for _, d := range daemons {
		if served("https://monitor:secret@"+d.address+"/metrics", pair) {
			t.Errorf("%s serves /metrics with an invalid web configuration", d.name)
		}
		awaitReady(d)
	}
}
