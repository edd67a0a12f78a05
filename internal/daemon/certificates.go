package daemon

import (
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"stolon/internal/health"
)

// certificateFiles returns the certificates that every daemon may use.
func (f *Flags) certificateFiles() []health.CertificateFile {
	var web struct {
		TLS struct {
			Cert     string `yaml:"cert_file"`
			ClientCA string `yaml:"client_ca_file"`
		} `yaml:"tls_server_config"`
	}
	if content, err := os.ReadFile(f.webConfigFile); err == nil {
		_ = yaml.Unmarshal(content, &web) // the HTTP server reports an invalid file
	}
	resolve := func(path string) string {
		if path == "" || filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(filepath.Dir(f.webConfigFile), path)
	}

	return []health.CertificateFile{
		{Source: "--store-cert-file", Path: f.CertFile},
		{Source: "--store-ca-file", Path: f.CAFile, Authorities: true},
		{Source: "cert_file of --web-config-file", Path: resolve(web.TLS.Cert)},
		{Source: "client_ca_file of --web-config-file", Path: resolve(web.TLS.ClientCA), Authorities: true},
	}
}
