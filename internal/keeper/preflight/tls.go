package preflight

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/tlsfile"
)

// SSLModes lists the values of --pg-sslmode, for help and error messages.
const SSLModes = "disable, allow, prefer, require, verify-ca, verify-full"

func verifiesServer(t postgresql.TLS) bool { return strings.HasPrefix(t.Mode, "verify-") }

// applyTLSDefaults completes the TLS flags. Only with the method cert does it use libpq's default files, and it
// then requires TLS, without which that method can't work.
func (c *Config) applyTLSDefaults() {
	su, repl := c.Roles()
	for _, l := range []Role{su, repl} {
		if l.Method != postgresql.Cert {
			continue
		}
		l.TLS.Cert = cmp.Or(l.TLS.Cert, libpqFile("postgresql.crt"))
		l.TLS.Key = cmp.Or(l.TLS.Key, libpqFile("postgresql.key"))
		c.TLS.RootCert = cmp.Or(c.TLS.RootCert, libpqFile("root.crt"))
		c.TLS.Mode = cmp.Or(c.TLS.Mode, "require")
	}
	c.TLS.Mode = cmp.Or(c.TLS.Mode, "prefer")
}

// libpqFile returns the path of a file in ~/.postgresql, or "" if it doesn't exist.
func libpqFile(name string) string {
	home := os.Getenv("HOME")
	if home == "" {
		current, err := user.Current()
		if err != nil {
			return ""
		}
		home = current.HomeDir
	}

	path := filepath.Join(home, ".postgresql", name)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return path
}

func (c *Config) checkTLS() error {
	c.applyTLSDefaults()

	t := &c.TLS
	if !slices.Contains(strings.Split(SSLModes, ", "), t.Mode) {
		return fmt.Errorf("--pg-sslmode must be one of: %s", SSLModes)
	}
	if verifiesServer(*t) && t.RootCert == "" {
		return fmt.Errorf("--pg-sslmode %s needs --pg-sslrootcert", t.Mode)
	}
	return resolveFile("--pg-sslrootcert", &t.RootCert)
}

// checkCert validates the role's client certificate and key, and completes its TLS settings with t.
func (l Role) checkCert(t postgresql.TLS) error {
	l.TLS.Mode, l.TLS.RootCert = t.Mode, t.RootCert
	certFlag, keyFlag := l.flag("sslcert"), l.flag("sslkey")
	if err := cmp.Or(resolveFile(certFlag, &l.TLS.Cert), resolveFile(keyFlag, &l.TLS.Key)); err != nil {
		return err
	}

	switch {
	case (l.TLS.Cert == "") != (l.TLS.Key == ""):
		return fmt.Errorf("%s and %s must be given together", certFlag, keyFlag)
	case l.Method == postgresql.Cert && l.TLS.Cert == "":
		return fmt.Errorf("%s cert needs %s and %s, or postgresql.crt and postgresql.key in ~/.postgresql",
			l.flag("auth-method"), certFlag, keyFlag)
	case l.TLS.Cert == "":
		return nil
	case !t.Required():
		return fmt.Errorf("%s needs --pg-sslmode require, verify-ca or verify-full", certFlag)
	}

	info, err := os.Stat(l.TLS.Key)
	if err != nil {
		return fmt.Errorf("%s: %w", keyFlag, err)
	}
	if tlsfile.KeyTooOpen(ownerOf(info), info.Mode()) {
		return fmt.Errorf("%s %s has mode %v, which others can read; chmod 0600 it", keyFlag, l.TLS.Key, info.Mode().Perm())
	}
	return nil
}

// warnIfCertNamesAnother logs a warning if other instances will reject the role's certificate because of its common
// name. That is easily overlooked if both roles use the default file.
func (l Role) warnIfCertNamesAnother(log *zap.Logger) {
	if l.Method != postgresql.Cert {
		return
	}
	pair, err := tls.LoadX509KeyPair(l.TLS.Cert, l.TLS.Key)
	if err == nil && pair.Leaf.Subject.CommonName != l.User {
		log.Warn("the certificate's common name is not the user name, so other instances will reject the login; "+
			"give this user its own certificate", zap.String("flag", l.flag("sslcert")), zap.String("file", l.TLS.Cert),
			zap.String("commonName", pair.Leaf.Subject.CommonName), zap.String("user", l.User))
	}
}

// resolveFile verifies that the file is readable, and makes its path absolute because PostgreSQL
// opens it too. An empty path is left as it is.
func resolveFile(flag string, path *string) error {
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

// WarnIfPasswordExposed logs a warning if the WAL receiver can't authenticate the master before it
// sends the replication password.
func (c *Config) WarnIfPasswordExposed(log *zap.Logger) {
	bindsChannel := conf.ChannelBinding(c.Replication.Method, c.TLS) != ""
	protected := c.Libpq.HasRequireAuth || verifiesServer(c.TLS) || bindsChannel
	if c.Replication.Password != "" && !protected {
		log.Warn("libpq is older than 16, so the WAL receiver would send the replication password to any program " +
			"that listens on the master's port; install a newer libpq, or use --pg-sslmode verify-ca or verify-full")
	}
}
