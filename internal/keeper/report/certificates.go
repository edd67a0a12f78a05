package report

import (
	"path/filepath"

	"stolon/internal/health"
	"stolon/internal/postgresql/tlsfile"
)

// certificateFiles returns the certificates of the keeper's roles, and those of the running instance.
func (r *Reporter) certificateFiles() []health.CertificateFile {
	files := []health.CertificateFile{
		{Source: "--pg-sslrootcert", Path: r.opts.Setup.Superuser.TLS.RootCert, Authorities: true},
		{Source: "--pg-su-sslcert", Path: r.opts.Setup.Superuser.TLS.Cert},
		{Source: "--pg-repl-sslcert", Path: r.opts.Setup.Replication.TLS.Cert},
	}
	sample := r.opts.Snapshots.Load().Sample()
	if sample == nil {
		return files
	}
	server := tlsfile.Server{DataDir: filepath.Join(r.opts.Setup.DataDir, "postgres"), Parameters: sample.FileParameters}
	if !server.Enabled() {
		return files
	}
	return append(files,
		health.CertificateFile{Source: "ssl_cert_file", Path: server.Path("ssl_cert_file")},
		health.CertificateFile{Source: "ssl_ca_file", Path: server.Path("ssl_ca_file"), Authorities: true})
}
