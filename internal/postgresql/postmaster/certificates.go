package postmaster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/tlsfile"
)

// timestampGranularity is how far a file's timestamp may lag behind the clock.
const timestampGranularity = 20 * time.Millisecond

// certificateState is what ReloadCertificates remembers between calls. The times are those of the
// latest change to any TLS file.
type certificateState struct {
	seen   time.Time // at the previous call
	loaded time.Time // when the server last loaded the files
	err    error     // why the files as of loaded are unusable, or nil
}

// ReloadCertificates makes the running server reload its TLS files if they have changed, and reports whether it did.
// parameters are the settings of its configuration files. ReloadCertificates returns an error for as long as PostgreSQL
// can't use the current files.
//
// A change is acted on only when a second call finds no newer change: a certificate and its key are replaced one after
// the other, and PostgreSQL accepts only a matching pair.
func (p *Postmaster) ReloadCertificates(ctx context.Context, parameters map[string]string) (bool, error) {
	files := tlsfile.Server{DataDir: p.dir.Path(), Parameters: parameters}
	if !files.Enabled() {
		return false, nil
	}
	changed, err := lastChange(files)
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
	if err := checkKeyPair(files); err != nil {
		state.err = fmt.Errorf("PostgreSQL would not start again with the current ssl_cert_file and ssl_key_file: %w", err)
	}
	return outdated, state.err
}

// lastChange returns the latest change time of the files and of the links to them. It ignores missing
// files, which may be in the middle of being replaced.
func lastChange(files tlsfile.Server) (time.Time, error) {
	var last time.Time
	for _, path := range files.Paths() {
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

// checkKeyPair returns why PostgreSQL would not start with the certificate and key. A running server keeps using the
// certificate and key that it loaded earlier.
func checkKeyPair(files tlsfile.Server) error {
	if files.Parameters["ssl_passphrase_command"] != "" {
		return nil // only the server can decrypt the key
	}

	key := files.Path("ssl_key_file")
	_, err := tls.LoadX509KeyPair(files.Path("ssl_cert_file"), key)
	// Errors of package x509 are ignored: OpenSSL supports more curves than Go, and is less strict.
	if err != nil && !strings.HasPrefix(err.Error(), "x509: ") {
		return err
	}

	var st unix.Stat_t
	if err := unix.Stat(key, &st); err != nil {
		return err
	}
	if tlsfile.KeyTooOpen(int(st.Uid), fs.FileMode(st.Mode)) {
		return fmt.Errorf("%s: others may read it (mode %#o)", key, st.Mode&0o777)
	}
	return nil
}
