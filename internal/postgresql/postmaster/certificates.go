package postmaster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// timestampGranularity is how far a file's timestamp may lag behind the clock.
const timestampGranularity = 20 * time.Millisecond

// tlsFileDefaults has the parameters that name the server's TLS files, with their defaults.
var tlsFileDefaults = map[string]string{
	"ssl_cert_file":      "server.crt",
	"ssl_key_file":       "server.key",
	"ssl_ca_file":        "",
	"ssl_crl_file":       "",
	"ssl_crl_dir":        "",
	"ssl_dh_params_file": "",
}

// certificateState is what ReloadCertificates remembers between calls. The times are those of the
// latest change to any TLS file.
type certificateState struct {
	seen   time.Time // at the previous call
	loaded time.Time // when the server last loaded the files
	err    error     // why the files as of loaded are unusable, or nil
}

// ReloadCertificates makes the running server reload its TLS files if they have changed, and reports
// whether it did. parameters are the settings of its configuration files. It returns an error for as
// long as PostgreSQL can't use the current files.
//
// It acts on a change only when a second call finds no newer one: a certificate and its key are
// replaced one after the other, and PostgreSQL accepts only a matching pair.
func (p *Postmaster) ReloadCertificates(ctx context.Context, parameters map[string]string) (bool, error) {
	if slices.Contains([]string{"", "off", "false", "no", "0"}, parameters["ssl"]) {
		return false, nil
	}
	files := tlsFiles{dataDir: p.dir.Path(), parameters: parameters}
	changed, err := files.lastChange()
	if err != nil {
		return false, err
	}

	state := &p.certificates
	if changed.Equal(state.loaded) {
		return false, state.err
	}
	if !changed.Equal(state.seen) {
		state.seen = changed
		return false, nil
	}

	outdated, err := p.client.ConfigLoadedBefore(ctx, changed.Add(timestampGranularity))
	if err != nil {
		return false, fmt.Errorf("check whether PostgreSQL has loaded its current certificates: %w", err)
	}
	if outdated {
		process, err := p.tracker.Running()
		if err != nil || process == nil {
			return false, err
		}
		if err := process.Signal(unix.SIGHUP); err != nil {
			return false, err
		}
	}

	state.loaded, state.err = changed, nil
	if err := files.check(); err != nil {
		state.err = fmt.Errorf("PostgreSQL would not start again with the current ssl_cert_file and ssl_key_file: %w", err)
	}
	return outdated, state.err
}

// tlsFiles are the TLS files that a configuration names.
type tlsFiles struct {
	dataDir    string
	parameters map[string]string
}

// path returns the file that a parameter names, or "".
func (f tlsFiles) path(parameter string) string {
	path, set := f.parameters[parameter]
	if !set {
		path = tlsFileDefaults[parameter]
	}
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(f.dataDir, path)
}

// lastChange returns the latest change time of the files and of the links to them. It ignores missing
// files, which may be in the middle of being replaced.
func (f tlsFiles) lastChange() (time.Time, error) {
	var last time.Time
	for parameter := range tlsFileDefaults {
		path := f.path(parameter)
		if path == "" {
			continue
		}
		for _, stat := range []func(string, *unix.Stat_t) error{unix.Lstat, unix.Stat} {
			var st unix.Stat_t
			if err := stat(path, &st); errors.Is(err, fs.ErrNotExist) {
				continue
			} else if err != nil {
				return time.Time{}, &fs.PathError{Op: "stat", Path: path, Err: err}
			}
			if changed := time.Unix(st.Ctim.Unix()); changed.After(last) {
				last = changed
			}
		}
	}
	return last, nil
}

// check returns why PostgreSQL would not start with the certificate and key. A running server keeps
// using those that it loaded earlier.
func (f tlsFiles) check() error {
	if f.parameters["ssl_passphrase_command"] != "" {
		return nil // only the server can decrypt the key
	}

	key := f.path("ssl_key_file")
	_, err := tls.LoadX509KeyPair(f.path("ssl_cert_file"), key)
	// Errors of package x509 are ignored: OpenSSL supports more curves than Go, and is less strict.
	if err != nil && !strings.HasPrefix(err.Error(), "x509: ") {
		return err
	}

	var st unix.Stat_t
	if err := unix.Stat(key, &st); err != nil {
		return err
	}
	forbidden := uint32(0o077)
	if st.Uid == 0 {
		forbidden = 0o037 // PostgreSQL's group may read root's key
	}
	if st.Mode&forbidden != 0 {
		return fmt.Errorf("%s: others may read it (mode %#o)", key, st.Mode&0o777)
	}
	return nil
}
