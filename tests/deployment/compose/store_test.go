//go:build integration

package compose

import (
	"crypto/tls"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
)

// wantStoreClosedToHost checks that no member of etcd serves this host without the right
// certificate, and that a proxy's certificate doesn't allow to change the cluster data.
func (e *example) wantStoreClosedToHost() {
	e.t.Helper()
	for _, member := range []string{"etcd1", "etcd2", "etcd3"} {
		ip := e.docker("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", e.container(member))
		e.wantCertificateRequired(ip)
	}
	e.wantProxyReadOnly(e.container("proxy1"))
}

// wantCertificateRequired checks both ports of the etcd at an address that this host can reach.
func (e *example) wantCertificateRequired(ip string) {
	e.t.Helper()
	for _, tt := range []struct {
		scheme, port, certificate string
		want                      bool
	}{
		{"http", "2379", "", false},
		{"https", "2379", "", false},
		{"https", "2379", "stolon-proxy", true},
		{"http", "2380", "", false},
		{"https", "2380", "", false},
		{"https", "2380", "stolon-proxy", false},
		{"https", "2380", "etcd", true},
	} {
		conf := &tls.Config{InsecureSkipVerify: true} // as an attacker would
		if tt.certificate != "" {
			file := filepath.Join(e.certs, tt.certificate+".pem")
			pair, err := tls.LoadX509KeyPair(file, file)
			if err != nil {
				e.t.Fatal(err)
			}
			conf.Certificates = []tls.Certificate{pair}
		}
		client := &http.Client{
			Timeout:   waitTimeout,
			Transport: &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true},
		}
		url := tt.scheme + "://" + ip + ":" + tt.port + "/version"
		resp, err := client.Get(url)
		if err == nil {
			resp.Body.Close()
		}
		if served := err == nil && resp.StatusCode == http.StatusOK; served != tt.want {
			e.t.Errorf("GET %s with certificate %q: served = %t (error %v), want %t", url, tt.certificate, served, err, tt.want)
		}
	}
}

// wantProxyReadOnly checks that the credentials in a proxy's container can't write the cluster data.
func (e *example) wantProxyReadOnly(container string) {
	e.t.Helper()
	out, err := exec.Command("docker", "exec", container, "stolonctl", "--cluster-name=main", "--store-backend=etcdv3",
		"--store-endpoints=https://etcd1:2379", "update", "--patch", `{"maxStandbyLag": 1}`).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "permission denied") {
		e.t.Errorf("stolonctl update in a proxy's container: %v, %q, want a denial", err, out)
	}
}
