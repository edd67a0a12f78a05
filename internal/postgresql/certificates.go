package postgresql

import (
	"context"
	"crypto/tls"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// certificates is what is known of the files that the server needs for TLS. It
// belongs to who calls ReloadCertificates.
type certificates struct {
	seen time.Time // their last change, at the last look
	read time.Time // the last change that the server was told of, or had read before
	// unusable is why the server can't use them as of that change; nil when it can.
	unusable error
}

// tlsFiles are the parameters that name those files, with their defaults.
var tlsFiles = map[string]string{
	"ssl_cert_file": "server.crt", "ssl_key_file": "server.key", "ssl_ca_file": "", "ssl_crl_file": "", "ssl_crl_dir": "", "ssl_dh_params_file": "",
}

// clockGrain is how much earlier than the clock a file may say that it changed.
const clockGrain = 20 * time.Millisecond

// ReloadCertificates has the running instance read its certificates again after their
// files have changed, and reports whether it did. parameters are those in its
// configuration files. It acts on a change once a second look finds nothing newer: a
// certificate and its key are replaced one after the other, and PostgreSQL accepts only
// a matching pair. The error may be that PostgreSQL can't use the present files.
func (i *Instance) ReloadCertificates(ctx context.Context, parameters map[string]string) (bool, error) {
	if slices.Contains([]string{"", "off", "false", "no", "0"}, parameters["ssl"]) {
		return false, nil
	}
	changed, err := i.certificatesChanged(parameters)
	c := &i.certificates
	if err != nil {
		return false, err
	}
	if changed.Equal(c.read) {
		return false, c.unusable
	}
	if !changed.Equal(c.seen) {
		c.seen = changed
		return false, nil
	}
	var since bool
	err = i.ask(ctx, i.session, func(ctx context.Context, conn *sql.Conn) error {
		return conn.QueryRowContext(ctx, "select pg_conf_load_time() < $1", changed.Add(clockGrain)).Scan(&since)
	})
	if err != nil {
		return false, fmt.Errorf("ask whether PostgreSQL has read its present certificates: %w", err)
	}
	if since {
		p, err := i.runningPostmaster()
		if err != nil || p == nil {
			return false, err
		}
		if err := p.signal(unix.SIGHUP); err != nil {
			return false, err
		}
	}
	c.read, c.unusable = changed, i.checkCertificates(parameters)
	return since, c.unusable
}

// checkCertificates returns why PostgreSQL would not start with its certificate and
// key. While it runs it goes on with those that it has read before.
func (i *Instance) checkCertificates(parameters map[string]string) error {
	if parameters["ssl_passphrase_command"] != "" {
		return nil // no other user can read the key
	}
	cert, key := i.tlsFile(parameters, "ssl_cert_file"), i.tlsFile(parameters, "ssl_key_file")
	_, err := tls.LoadX509KeyPair(cert, key)
	if err != nil && strings.HasPrefix(err.Error(), "x509: ") {
		err = nil // OpenSSL knows more curves than Go, and is less strict
	}
	var st unix.Stat_t
	if err == nil {
		err = unix.Stat(key, &st)
	}
	others := uint32(0o077)
	if st.Uid == 0 {
		others = 0o037 // PostgreSQL's group may read it
	}
	if err == nil && st.Mode&others != 0 {
		err = fmt.Errorf("%s: others may read it (mode %#o)", key, st.Mode&0o777)
	}
	if err != nil {
		return fmt.Errorf("PostgreSQL would not start again with the present ssl_cert_file and ssl_key_file: %w", err)
	}
	return nil
}

// tlsFile returns the path that the parameter, one of tlsFiles, names; "" for none.
func (i *Instance) tlsFile(parameters map[string]string, name string) string {
	path, set := parameters[name]
	if !set {
		path = tlsFiles[name]
	}
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(i.o.DataDir, path)
}

// certificatesChanged returns when the last of the files, or a link to it, changed. A
// file that is missing, perhaps for a moment, is left out.
func (i *Instance) certificatesChanged(parameters map[string]string) (time.Time, error) {
	var last time.Time
	for name := range tlsFiles {
		path := i.tlsFile(parameters, name)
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
			if at := time.Unix(st.Ctim.Unix()); at.After(last) {
				last = at
			}
		}
	}
	return last, nil
}
