package keeper

import (
	"cmp"
	"path/filepath"
	"slices"

	"stolon/internal/health"
)

// certificateFiles returns the certificates of the keeper's roles, and those of the running instance.
func (k *Keeper) certificateFiles() []health.CertificateFile {
	files := []health.CertificateFile{
		{Source: "--pg-sslrootcert", Path: k.opts.Superuser.TLS.RootCert, Authorities: true},
		{Source: "--pg-su-sslcert", Path: k.opts.Superuser.TLS.Cert},
		{Source: "--pg-repl-sslcert", Path: k.opts.Replication.TLS.Cert},
	}
	sample := k.status.load().sample()
	if sample == nil || slices.Contains([]string{"", "off", "false", "no", "0"}, sample.FileParameters["ssl"]) {
		return files
	}

	path := func(parameter, fallback string) string {
		name := cmp.Or(sample.FileParameters[parameter], fallback)
		if name == "" || filepath.IsAbs(name) {
			return name
		}
		return filepath.Join(k.opts.DataDir, "postgres", name)
	}
	return append(files,
		health.CertificateFile{Source: "ssl_cert_file", Path: path("ssl_cert_file", "server.crt")},
		health.CertificateFile{Source: "ssl_ca_file", Path: path("ssl_ca_file", ""), Authorities: true})
}
