package preflight

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/postgresql"
)

func TestCheckLogins(t *testing.T) {
	cert, key := tempFile(t, "c", 0o644), tempFile(t, "k", 0o600)
	useTrust := func(l *postgresql.Login) { l.Method, l.Password = "trust", "" }
	useFile := func(l *postgresql.Login, file string) { l.Password, l.PasswordFile = "", file }
	useCert := func(c *Config, key string) {
		c.TLS.Mode = "require"
		c.Superuser.TLS.Cert, c.Superuser.TLS.Key = cert, key
	}

	tests := []struct {
		name    string
		edit    func(*Config)
		err     string // a prefix
		warning string
	}{
		{
			name: "both with passwords",
			edit: func(*Config) {},
		},
		{
			name: "scram-sha-256 is a method",
			edit: func(c *Config) { c.Replication.Method, c.Superuser.Method = "scram-sha-256", "scram-sha-256" },
		},
		{
			name: "invalid repl method",
			edit: func(c *Config) { c.Replication.Method, c.Replication.User = "password", "" },
			err:  "--pg-repl-auth-method must be one of: md5, scram-sha-256, cert, trust",
		},
		{
			name: "no repl user",
			edit: func(c *Config) { c.Replication.User = "" },
			err:  "--pg-repl-username is required",
		},
		{
			name:    "repl trust",
			edit:    func(c *Config) { useTrust(&c.Replication) },
			warning: "not utilizing a password for the replication user",
		},
		{
			name:    "su trust",
			edit:    func(c *Config) { useTrust(&c.Superuser) },
			warning: "not utilizing a password for the superuser",
		},
		{
			name: "repl trust with password",
			edit: func(c *Config) { c.Replication.Method = "trust" },
			err:  "can not utilize --pg-repl-auth-method trust together with --pg-repl-password or --pg-repl-passwordfile",
		},
		{
			name: "su trust with file",
			edit: func(c *Config) { useTrust(&c.Superuser); c.Superuser.PasswordFile = "x" },
			err:  "can not utilize --pg-su-auth-method trust together with --pg-su-password or --pg-su-passwordfile",
		},
		{
			name: "no repl password",
			edit: func(c *Config) { c.Replication.Password = "" },
			err:  "one of --pg-repl-password or --pg-repl-passwordfile is required",
		},
		{
			name: "two repl passwords",
			edit: func(c *Config) { c.Replication.PasswordFile = "x" },
			err:  "only one of --pg-repl-password or --pg-repl-passwordfile must be provided",
		},
		{
			name: "invalid su method",
			edit: func(c *Config) { c.Superuser.Method = "password" },
			err:  "--pg-su-auth-method must be one of: md5, scram-sha-256, cert, trust",
		},
		{
			name: "no su password",
			edit: func(c *Config) { c.Superuser.Password = "" },
			err:  "one of --pg-su-password or --pg-su-passwordfile is required",
		},
		{
			name: "two su passwords",
			edit: func(c *Config) { c.Superuser.PasswordFile = "x" },
			err:  "only one of --pg-su-password or --pg-su-passwordfile must be provided",
		},
		{
			name: "missing repl file",
			edit: func(c *Config) { useFile(&c.Replication, "/nowhere/x") },
			err:  "cannot read pg replication user password: stat /nowhere/x",
		},
		{
			name: "reserved name",
			edit: func(c *Config) { c.Replication.User = "pg_replicator" },
			err:  "--pg-repl-username pg_replicator: PostgreSQL reserves",
		},
		{
			name: "long name",
			edit: func(c *Config) { c.Superuser.User = strings.Repeat("ä", 32) },
			err:  "--pg-su-username",
		},
		{
			name: "password of two lines",
			edit: func(c *Config) { c.Superuser.Password = "a\nb" },
			err:  "the password of --pg-su-password contains",
		},
		{
			name: "password with invalid UTF-8",
			edit: func(c *Config) { useFile(&c.Replication, tempFile(t, "\xff", 0o600)) },
			err:  "the password of --pg-repl-passwordfile contains",
		},
		{
			name: "missing su file",
			edit: func(c *Config) { useFile(&c.Superuser, "/nowhere/x") },
			err:  "cannot read pg superuser password: stat /nowhere/x",
		},
		{
			name: "empty su file",
			edit: func(c *Config) { useFile(&c.Superuser, tempFile(t, "", 0o600)) },
			err:  "cannot read pg superuser password: --pg-su-passwordfile",
		},
		{
			name:    "su password with newline",
			edit:    func(c *Config) { c.Superuser.Password = "s\r\n" },
			warning: "superuser password contain trailing new line, removing",
		},
		{
			name:    "repl file with newline",
			edit:    func(c *Config) { useFile(&c.Replication, tempFile(t, "r\n", 0o600)) },
			warning: "replication user password contain trailing new line, removing",
		},
		{
			name:    "su password of newlines",
			edit:    func(c *Config) { c.Superuser.Password = "\n\n" },
			err:     "superuser password is empty after removing trailing new line",
			warning: "removing",
		},
		{
			name:    "repl password of newlines",
			edit:    func(c *Config) { c.Replication.Password = "\n" },
			err:     "replication user password is empty after removing trailing new line",
			warning: "removing",
		},
		{
			name:    "world-readable file",
			edit:    func(c *Config) { useFile(&c.Replication, tempFile(t, "r", 0o644)) },
			warning: "password file permissions are too open",
		},
		{
			name: "cert without a certificate",
			edit: func(c *Config) { c.Replication.Method = "cert" },
			err:  "--pg-repl-auth-method cert needs --pg-repl-sslcert and --pg-repl-sslkey",
		},
		{
			name: "certificate without a key",
			edit: func(c *Config) { useCert(c, "") },
			err:  "--pg-su-sslcert and --pg-su-sslkey must be given together",
		},
		{
			name: "certificate without TLS",
			edit: func(c *Config) { useCert(c, key); c.TLS.Mode = "" },
			err:  "--pg-su-sslcert needs --pg-sslmode require, verify-ca or verify-full",
		},
		{
			name: "world-readable key",
			edit: func(c *Config) { useCert(c, tempFile(t, "k", 0o644)) },
			err:  "--pg-su-sslkey ",
		},
		{
			name: "missing key",
			edit: func(c *Config) { useCert(c, "/nowhere/key") },
			err:  "--pg-su-sslkey: open /nowhere/key",
		},
		{
			name: "cert",
			edit: func(c *Config) { useCert(c, key); c.Superuser.Method = "cert" },
		},
		{
			name: "cert of a superuser who is not the system user",
			edit: func(c *Config) { useCert(c, key); c.Superuser.Method, c.Superuser.Password = "cert", "" },
			err:  "--pg-su-auth-method cert without a password needs a superuser",
		},
		{
			name:    "one user",
			edit:    func(c *Config) { c.Replication.User, c.Replication.Password = "su", "s" },
			warning: "superuser name and replication user name are the same",
		},
		{
			name: "one user, two methods",
			edit: func(c *Config) {
				c.Replication = postgresql.Login{User: "su", Password: "s", Method: "scram-sha-256"}
			},
			err: "do not support different auth methods when utilizing superuser for replication.",
		},
		{
			name: "one user, two passwords",
			edit: func(c *Config) { c.Replication.User = "su" },
			err:  "provided superuser name and replication user name are the same but provided passwords are different",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := validConfig()
			tt.edit(c)
			l, logged := newLogger()

			err := c.checkLogins(l)
			if !errorMatches(err, tt.err) || (err != nil && !strings.HasPrefix(err.Error(), tt.err)) {
				t.Errorf("checkLogins = %v, want %q", err, tt.err)
			}
			if (tt.err == "" || tt.warning != "") && !logMatches(logged, tt.warning) {
				t.Errorf("logged %q, want %q", logged, tt.warning)
			}
			if err != nil {
				return
			}
			for _, login := range []postgresql.Login{c.Superuser, c.Replication} {
				if want := login.User[:1]; login.Method != "trust" && login.Password != want {
					t.Errorf("password of the %s = %q, want %q", login.User, login.Password, want)
				}
			}
		})
	}
}

func TestCheckTLS(t *testing.T) {
	root := tempFile(t, "x", 0o644)
	for _, tt := range []struct {
		in  postgresql.TLS
		err string
	}{
		{postgresql.TLS{Mode: "prefer"}, ""},
		{postgresql.TLS{Mode: "verify-full", RootCert: root}, ""},
		{postgresql.TLS{Mode: "on"}, "--pg-sslmode must be one of: disable, allow, prefer, require, verify-ca, verify-full"},
		{postgresql.TLS{Mode: "verify-ca"}, "--pg-sslmode verify-ca needs --pg-sslrootcert"},
		{postgresql.TLS{Mode: "require", RootCert: "/nowhere/ca"}, "--pg-sslrootcert: open /nowhere/ca"},
		{postgresql.TLS{Mode: "Require"}, "--pg-sslmode must be one of"},
	} {
		if err := (&Config{TLS: tt.in}).checkTLS(); !errorMatches(err, tt.err) {
			t.Errorf("check of %+v = %v, want %q", tt.in, err, tt.err)
		}
	}
}

func TestOnlyCertDefaultsToTheFilesOfLibpq(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	dir := filepath.Join(home, ".postgresql")
	root, cert, key := dir+"/root.crt", dir+"/postgresql.crt", dir+"/postgresql.key"
	err := errors.Join(os.Mkdir(dir, 0o700),
		os.WriteFile(root, nil, 0o600), os.WriteFile(cert, nil, 0o600), os.WriteFile(key, nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		method, mode       string
		shared, replicator postgresql.TLS
	}{
		{"md5", "", postgresql.TLS{Mode: "prefer"}, postgresql.TLS{}},
		{"md5", "require", postgresql.TLS{Mode: "require"}, postgresql.TLS{}},
		{"cert", "", postgresql.TLS{Mode: "require", RootCert: root}, postgresql.TLS{Cert: cert, Key: key}},
		{"cert", "verify-full", postgresql.TLS{Mode: "verify-full", RootCert: root}, postgresql.TLS{Cert: cert, Key: key}},
	} {
		c := Config{TLS: postgresql.TLS{Mode: tt.mode}}
		c.Superuser.Method, c.Replication.Method = "md5", tt.method
		err := c.checkTLS()
		if err != nil || c.TLS != tt.shared || c.Replication.TLS != tt.replicator || c.Superuser.TLS.Cert != "" {
			t.Errorf("%s, sslmode %q: got %v, %+v, superuser %+v, replication %+v; want %+v, none, %+v", tt.method, tt.mode,
				err, c.TLS, c.Superuser.TLS, c.Replication.TLS, tt.shared, tt.replicator)
		}
	}
}

func TestPasswordFileModeIsThatOfTheLinkTarget(t *testing.T) {
	link := filepath.Join(t.TempDir(), "link") // a link's own mode is 0777
	if err := os.Symlink(tempFile(t, "r", 0o600), link); err != nil {
		t.Fatal(err)
	}
	c := validConfig()
	c.Replication.Password, c.Replication.PasswordFile = "", link
	l, logged := newLogger()
	if err := c.checkLogins(l); err != nil || logged.Len() > 0 {
		t.Errorf("checkLogins = %v, logged %q", err, logged)
	}
}

func TestSuperuserDefaultsToSystemUser(t *testing.T) {
	l := Role{Login: &postgresql.Login{}}
	if err := l.defaultToCurrentUser(); err != nil || l.User == "" {
		t.Errorf("defaultToCurrentUser = %v, user %q", err, l.User)
	}
	l.User = "me"
	if err := l.defaultToCurrentUser(); err != nil || l.User != "me" {
		t.Errorf("defaultToCurrentUser = %v, user %q", err, l.User)
	}
}

func TestAuthMethodsAreAccepted(t *testing.T) {
	for _, m := range []string{postgresql.Trust, postgresql.MD5, postgresql.ScramSHA256} {
		if l := (Role{Login: &postgresql.Login{Method: m}}); l.checkMethod() != nil {
			t.Errorf("method %s is not accepted", m)
		}
	}
}
