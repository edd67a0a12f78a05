// Package tlsfile has PostgreSQL's rules for TLS files: Server says where a configuration has them, and KeyTooOpen
// which permissions a private key may have. It does no I/O.
package tlsfile

import (
	"io/fs"
	"path/filepath"

	"stolon/internal/postgresql/conf"
)

// defaults has the parameters that name the server's TLS files, with their defaults.
var defaults = map[string]string{
	"ssl_cert_file":      "server.crt",
	"ssl_key_file":       "server.key",
	"ssl_ca_file":        "",
	"ssl_crl_file":       "",
	"ssl_crl_dir":        "",
	"ssl_dh_params_file": "",
}

// Server locates the TLS files of a server.
type Server struct {
	DataDir    string            // PGDATA, against which relative paths are resolved
	Parameters map[string]string // the settings of the configuration files
}

// Enabled reports whether the server uses TLS.
func (s Server) Enabled() bool {
	return conf.UsesTLS(s.Parameters)
}

// Path returns the absolute path of the file that a parameter such as ssl_cert_file names, or "" if it names none.
func (s Server) Path(parameter string) string {
	path, set := s.Parameters[parameter]
	if !set {
		path = defaults[parameter]
	}
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(s.DataDir, path)
}

// Paths returns the paths of all TLS files, in no particular order.
func (s Server) Paths() []string {
	var paths []string
	for parameter := range defaults {
		if path := s.Path(parameter); path != "" {
			paths = append(paths, path)
		}
	}
	return paths
}

// WithAbsolutePaths returns the TLS parameters for a server that has another data directory, and uses the same files.
func (s Server) WithAbsolutePaths() map[string]string {
	s.Parameters = conf.TLSParameters(s.Parameters)
	for parameter := range defaults {
		if path := s.Path(parameter); path != "" {
			s.Parameters[parameter] = path
		}
	}
	return s.Parameters
}

// KeyTooOpen reports whether PostgreSQL and libpq refuse a private key with this owner and mode
// (check_ssl_key_file_permissions in be-secure-common.c, initialize_SSL in fe-secure-openssl.c). A file that root owns
// may be readable by its group, which is how Kubernetes mounts a Secret for fsGroup.
func KeyTooOpen(owner int, mode fs.FileMode) bool {
	forbidden := fs.FileMode(0o077)
	if owner == 0 {
		forbidden = 0o037
	}
	return mode&forbidden != 0
}
