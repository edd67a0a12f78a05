package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"stolon/internal/keeper/credentials"
	"stolon/internal/postgresql/conf"
)

// tls is how connections to other instances are secured.
type tls struct {
	mode, rootCert string
}

func (t *tls) add(fs *pflag.FlagSet) {
	fs.StringVar(&t.mode, "pg-sslmode", "prefer", "sslmode of this keeper's connections to other instances, as in libpq: "+strings.Join(sslModes, ", ")+"; with require or stricter, pg_hba.conf accepts the superuser and the replication user only over TLS")
	fs.StringVar(&t.rootCert, "pg-sslrootcert", "", "file with CA certificates, PEM, to verify the certificates of other instances")
}

var sslModes = []string{"disable", "allow", "prefer", "require", "verify-ca", "verify-full"}

// check makes paths absolute too: PostgreSQL reads the files as well.
func (t *tls) check() error {
	if !slices.Contains(sslModes, t.mode) {
		return fmt.Errorf("--pg-sslmode must be one of: %s", strings.Join(sslModes, ", "))
	}
	if strings.HasPrefix(t.mode, "verify-") && t.rootCert == "" {
		return fmt.Errorf("--pg-sslmode %s needs --pg-sslrootcert", t.mode)
	}
	return readable("--pg-sslrootcert", &t.rootCert)
}

// checkCert checks the role's certificate.
func (l *login) checkCert(t tls) error {
	cert, key := "--pg-"+l.kind+"-sslcert", "--pg-"+l.kind+"-sslkey"
	if err := cmp.Or(readable(cert, &l.cert), readable(key, &l.key)); err != nil {
		return err
	}
	switch {
	case (l.cert == "") != (l.key == ""):
		return fmt.Errorf("%s and %s belong together", cert, key)
	case l.method == string(credentials.Cert) && l.cert == "":
		return fmt.Errorf("--pg-%s-auth-method cert needs %s and %s", l.kind, cert, key)
	case l.cert == "":
		return nil
	case !(conf.TLS{Mode: t.mode}).Required():
		return fmt.Errorf("%s needs --pg-sslmode require, verify-ca or verify-full", cert)
	}
	fi, err := os.Stat(l.key)
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	if secretTooOpen(ownerOf(fi), fi.Mode()) {
		return fmt.Errorf("%s %s has mode %v, which others can read; chmod 0600 it", key, l.key, fi.Mode().Perm())
	}
	return nil
}

// readable makes the path absolute and opens the file.
func readable(flag string, path *string) error {
	if *path == "" {
		return nil
	}
	abs, err := filepath.Abs(*path)
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	f, err := os.Open(abs)
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	*path = abs
	return f.Close()
}
