package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"stolon/internal/flagutil/flagtest"
	"stolon/internal/keeper"
	"stolon/internal/keeper/credentials"
	"stolon/internal/log"
)

func TestFlagsAreThoseOf017(t *testing.T) { flagtest.Check(t, command(io.Discard), "STKEEPER") }

func TestCommandLine(t *testing.T) {
	cluster := []string{"--cluster-name", "c", "--store-backend", "etcdv3", "--data-dir", "/nowhere"}
	tests := []struct {
		args []string
		env  map[string]string
		code int
		want string // on stderr, or stdout with code 0
	}{
		{[]string{"--version"}, nil, 0, "stolon-keeper version No version defined at build time\n"},
		{[]string{"--help"}, nil, 0, "--can-be-master"},
		{nil, nil, 1, "data dir required (--data-dir)"},
		{[]string{"--data-dir", "x", "ignored"}, nil, 1, "cluster name required (--cluster-name)"},
		{nil, map[string]string{"STKEEPER_DATA_DIR": "x", "STKEEPER_CLUSTER_NAME": "c"}, 1, "store backend type required (--store-backend"},
		{[]string{"--data-dir", "x", "--cluster-name", "c", "--store-backend", "kubernetes"}, nil, 1, "--kube-resource-kind"},
		{append(cluster, "--log-level", "loud"), nil, 1, "invalid log level: loud"},
		{append(cluster, "--log-format", "xml"), nil, 1, "invalid log format: xml; text or json (--log-format)"},
		{append(cluster, "--nope"), nil, 1, "Error: unknown flag: --nope\nUsage:"},
		{append(cluster, "--can-be-master=perhaps"), nil, 1, "Error: invalid argument \"perhaps\""},
		{nil, map[string]string{"STKEEPER_STORE_TIMEOUT": "5"}, 1, `invalid value "5" for STKEEPER_STORE_TIMEOUT`},
		{append(cluster, "--store-timeout", "0"), nil, 1, "--store-timeout must be positive"},
		{[]string{"--id", "a"}, nil, 1, "Flag --id has been deprecated, please use --uid\n"},
	}
	if os.Geteuid() == 0 {
		tests = append(tests, tests[0])
		last := &tests[len(tests)-1]
		last.args, last.code, last.want = cluster, 1, "must not run as root"
	}
	for _, tt := range tests {
		var out, errout bytes.Buffer
		code := run(tt.args, func(k string) string { return tt.env[k] }, &out, &errout)
		if code != tt.code || !strings.Contains(map[bool]string{true: out.String(), false: errout.String()}[code == 0], tt.want) {
			t.Errorf("stolon-keeper %q, env %q: exit code %d, stdout %q, stderr %q; want %d and %q", tt.args, tt.env, code, out.String(), errout.String(), tt.code, tt.want)
		}
		if code != 0 && strings.Count(errout.String(), "\tFATAL\t") != 1 {
			t.Errorf("stolon-keeper %q: stderr %q, want one fatal line", tt.args, errout.String())
		}
	}
	if _, err := os.Stat("/nowhere"); err == nil {
		t.Error("the data dir was made although something else was wrong")
	}
}

// valid are options that pass checkLogins.
func valid() *options {
	o := &options{listenAddress: "10.0.0.1", port: "5432"}
	o.repl = login{kind: "repl", name: "replication user", user: "repl", method: "md5", password: "r"}
	o.su = login{kind: "su", name: "superuser", user: "su", method: "md5", password: "s"}
	return o
}

func logger() (*zap.Logger, *bytes.Buffer) {
	var b bytes.Buffer
	return log.New(&b, zap.InfoLevel, false), &b
}

func passwordFile(t *testing.T, content string, mode os.FileMode) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(name, []byte(content), mode); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestLogins(t *testing.T) {
	trust := func(l *login) { l.method, l.password = "trust", "" }
	tests := []struct {
		name    string
		edit    func(*options)
		err     string
		warning string
	}{
		{"both with passwords", func(*options) {}, "", ""},
		{"scram-sha-256 is a method", func(o *options) { o.repl.method, o.su.method = "scram-sha-256", "scram-sha-256" }, "", ""},
		{"repl method", func(o *options) { o.repl.method = "password"; o.repl.user = "" }, "--pg-repl-auth-method must be one of: md5, scram-sha-256, cert, trust", ""},
		{"repl user", func(o *options) { o.repl.user = "" }, "--pg-repl-username is required", ""},
		{"repl trust", func(o *options) { trust(&o.repl) }, "", "not utilizing a password for the replication user"},
		{"su trust", func(o *options) { trust(&o.su) }, "", "not utilizing a password for the superuser"},
		{"repl trust with password", func(o *options) { o.repl.method = "trust" }, "can not utilize --pg-repl-auth-method trust together with --pg-repl-password or --pg-repl-passwordfile", ""},
		{"su trust with file", func(o *options) { trust(&o.su); o.su.file = "x" }, "can not utilize --pg-su-auth-method trust together with --pg-su-password or --pg-su-passwordfile", ""},
		{"no repl password", func(o *options) { o.repl.password = "" }, "one of --pg-repl-password or --pg-repl-passwordfile is required", ""},
		{"two repl passwords", func(o *options) { o.repl.file = "x" }, "only one of --pg-repl-password or --pg-repl-passwordfile must be provided", ""},
		{"su method", func(o *options) { o.su.method = "password" }, "--pg-su-auth-method must be one of: md5, scram-sha-256, cert, trust", ""},
		{"no su password", func(o *options) { o.su.password = "" }, "one of --pg-su-password or --pg-su-passwordfile is required", ""},
		{"two su passwords", func(o *options) { o.su.file = "x" }, "only one of --pg-su-password or --pg-su-passwordfile must be provided", ""},
		{"no such repl file", func(o *options) { o.repl.password, o.repl.file = "", "/nowhere/x" }, "cannot read pg replication user password: stat /nowhere/x", ""},
		{"a reserved name", func(o *options) { o.repl.user = "pg_replicator" }, "--pg-repl-username pg_replicator: PostgreSQL reserves", ""},
		{"a long name", func(o *options) { o.su.user = strings.Repeat("ä", 32) }, "--pg-su-username", ""},
		{"a password of two lines", func(o *options) { o.su.password = "a\nb" }, "the password of --pg-su-password contains", ""},
		{"a password that is not UTF-8", func(o *options) { o.repl.password, o.repl.file = "", passwordFile(t, "\xff", 0o600) }, "the password of --pg-repl-passwordfile contains", ""},
		{"no such su file", func(o *options) { o.su.password, o.su.file = "", "/nowhere/x" }, "cannot read pg superuser password: stat /nowhere/x", ""},
		{"empty su file", func(o *options) { o.su.password, o.su.file = "", passwordFile(t, "", 0o600) }, "cannot read pg superuser password: --pg-su-passwordfile", ""},
		{"su password with newline", func(o *options) { o.su.password = "s\r\n" }, "", "superuser password contain trailing new line, removing"},
		{"repl file with newline", func(o *options) { o.repl.password, o.repl.file = "", passwordFile(t, "r\n", 0o600) }, "", "replication user password contain trailing new line, removing"},
		{"su password of newlines", func(o *options) { o.su.password = "\n\n" }, "superuser password is empty after removing trailing new line", "removing"},
		{"repl password of newlines", func(o *options) { o.repl.password = "\n" }, "replication user password is empty after removing trailing new line", "removing"},
		{"open file", func(o *options) { o.repl.password, o.repl.file = "", passwordFile(t, "r", 0o644) }, "", "password file permissions are too open"},
		{"cert without a certificate", func(o *options) { o.repl.method = "cert" }, "--pg-repl-auth-method cert needs --pg-repl-sslcert and --pg-repl-sslkey", ""},
		{"a certificate without a key", func(o *options) { o.tls.mode, o.su.cert = "require", passwordFile(t, "c", 0o644) }, "--pg-su-sslcert and --pg-su-sslkey belong together", ""},
		{"a certificate without TLS", func(o *options) {
			o.su.cert, o.su.key = passwordFile(t, "c", 0o644), passwordFile(t, "k", 0o600)
		}, "--pg-su-sslcert needs --pg-sslmode require, verify-ca or verify-full", ""},
		{"a key for everybody", func(o *options) {
			o.tls.mode, o.su.cert, o.su.key = "require", passwordFile(t, "c", 0o644), passwordFile(t, "k", 0o644)
		}, "--pg-su-sslkey ", ""},
		{"no such key", func(o *options) {
			o.tls.mode, o.su.cert, o.su.key = "require", passwordFile(t, "c", 0o644), "/nowhere/key"
		}, "--pg-su-sslkey: open /nowhere/key", ""},
		{"cert", func(o *options) {
			o.tls.mode, o.su.method, o.su.cert, o.su.key = "require", "cert", passwordFile(t, "c", 0o644), passwordFile(t, "k", 0o600)
		}, "", ""},
		{"cert of a superuser who is nobody here", func(o *options) {
			o.tls.mode, o.su.method, o.su.cert, o.su.key = "require", "cert", passwordFile(t, "c", 0o644), passwordFile(t, "k", 0o600)
			o.su.password = ""
		}, "--pg-su-auth-method cert without a password needs a superuser", ""},
		{"one user", func(o *options) { o.repl.user, o.repl.password = "su", "s" }, "", "superuser name and replication user name are the same"},
		{"one user, two methods", func(o *options) { o.repl.user, o.repl.password, o.repl.method = "su", "s", "scram-sha-256" }, "do not support different auth methods when utilizing superuser for replication.", ""},
		{"one user, two passwords", func(o *options) { o.repl.user = "su" }, "provided superuser name and replication user name are the same but provided passwords are different", ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			o := valid()
			tt.edit(o)
			l, logged := logger()
			err := o.checkLogins(l)
			if tt.err == "" && err != nil || tt.err != "" && (err == nil || !strings.HasPrefix(err.Error(), tt.err)) {
				t.Errorf("checkLogins = %v, want %q", err, tt.err)
			}
			if tt.err == "" && tt.warning == "" && logged.Len() > 0 || !strings.Contains(logged.String(), tt.warning) {
				t.Errorf("logged %q, want %q", logged, tt.warning)
			}
			if err == nil && (o.repl.method != "trust" && o.repl.password != "r" && o.repl.password != "s" || o.su.method != "trust" && o.su.password != "s") {
				t.Errorf("passwords %q and %q", o.repl.password, o.su.password)
			}
		})
	}
}

func TestTLSFlags(t *testing.T) {
	root := passwordFile(t, "x", 0o644)
	for name, tt := range map[string]struct {
		in  tls
		err string
	}{
		"the default":            {tls{mode: "prefer"}, ""},
		"verify-full":            {tls{mode: "verify-full", rootCert: root}, ""},
		"no such mode":           {tls{mode: "on"}, "--pg-sslmode must be one of: disable, allow, prefer, require, verify-ca, verify-full"},
		"nothing to verify by":   {tls{mode: "verify-ca"}, "--pg-sslmode verify-ca needs --pg-sslrootcert"},
		"no such certificates":   {tls{mode: "require", rootCert: "/nowhere/ca"}, "--pg-sslrootcert: open /nowhere/ca"},
		"the mode's case counts": {tls{mode: "Require"}, "--pg-sslmode must be one of"},
	} {
		err := tt.in.check()
		if tt.err == "" && err != nil || tt.err != "" && (err == nil || !strings.Contains(err.Error(), tt.err)) {
			t.Errorf("%s: %v, want %q", name, err, tt.err)
		}
	}
}

func TestALinkedPasswordFileIsJudgedByItsTarget(t *testing.T) {
	link := filepath.Join(t.TempDir(), "link") // a link's own mode is 0777
	if err := os.Symlink(passwordFile(t, "r", 0o600), link); err != nil {
		t.Fatal(err)
	}
	o := valid()
	o.repl.password, o.repl.file = "", link
	l, logged := logger()
	if err := o.checkLogins(l); err != nil || logged.Len() > 0 {
		t.Errorf("checkLogins = %v, logged %q", err, logged)
	}
}

func TestAddresses(t *testing.T) {
	tests := []struct{ listen, advertise, want, err, warning string }{
		{"", "", "", "--pg-listen-address is required", ""},
		{"10.0.0.1", "", "10.0.0.1", "", ""},
		{"*", "10.0.0.1", "10.0.0.1", "", ""},
		{"*", "", "", "--pg-advertise-address", ""},
		{"0.0.0.0", "", "0.0.0.0", "", "loopback"},
		{"127.0.0.1", "", "127.0.0.1", "", "loopback"},
		{"::1", "", "::1", "", "loopback"},
		{"localhost", "", "localhost", "", "is not an ip address but a hostname"},
		{"10.0.0.1", "no-such-host.invalid", "no-such-host.invalid", "", "can't be resolved"},
		{"10.0.0.1, ::1", "10.0.0.1", "10.0.0.1", "", ""},
		{"10.0.0.1,::1", "", "", "--pg-advertise-address", ""},
		{"10.0.0.1", "no such host", "", "--pg-advertise-address \"no such host\" is neither", ""},
		{"a b", "10.0.0.1", "", "--pg-listen-address \"a b\" is neither", ""},
		{"$(id)", "10.0.0.1", "", "--pg-listen-address", ""},
		{"127.0.0.1:5432", "10.0.0.1", "", "without a port", ""},
		{"[::1]", "10.0.0.1", "", "without brackets", ""},
	}
	for _, tt := range tests {
		o := &options{listenAddress: tt.listen, advertiseAddress: tt.advertise, port: "6000"}
		l, logged := logger()
		err := o.checkAddresses(t.Context(), l)
		if tt.err == "" && err != nil || tt.err != "" && (err == nil || !strings.Contains(err.Error(), tt.err)) {
			t.Errorf("checkAddresses of %q, %q = %v, want %q", tt.listen, tt.advertise, err, tt.err)
		}
		if err == nil && (o.advertiseAddress != tt.want || o.advertPort != "6000") {
			t.Errorf("%q, %q is advertised as %s:%s", tt.listen, tt.advertise, o.advertiseAddress, o.advertPort)
		}
		if tt.warning == "" && logged.Len() > 0 || !strings.Contains(logged.String(), tt.warning) {
			t.Errorf("%q, %q logged %q, want %q", tt.listen, tt.advertise, logged, tt.warning)
		}
	}
}

func TestPorts(t *testing.T) {
	for _, port := range []string{"", "abc", "0", "-1", "99999", " 5432"} {
		o := &options{listenAddress: "10.0.0.1", port: port}
		l, _ := logger()
		if err := o.checkAddresses(t.Context(), l); err == nil || err.Error() != fmt.Sprintf("--pg-port %q is not a number from 1 to 65535", port) {
			t.Errorf("checkAddresses with port %q = %v", port, err)
		}
		o = &options{listenAddress: "10.0.0.1", port: "5432", advertPort: port}
		if err := o.checkAddresses(t.Context(), l); port != "" && (err == nil || !strings.Contains(err.Error(), "--pg-advertise-port")) {
			t.Errorf("checkAddresses with advertised port %q = %v", port, err)
		}
	}
}

func TestTheDataDirIsMadeAndChecked(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	o := &options{dataDir: dir}
	l, logged := logger()
	accepted := func(what, warning string) {
		t.Helper()
		logged.Reset()
		if err := o.makeDataDir(l); err != nil || warning == "" && logged.Len() > 0 || !strings.Contains(logged.String(), warning) {
			t.Errorf("%s: makeDataDir = %v, logged %q, want %q", what, err, logged, warning)
		}
	}
	refused := func(what string) {
		t.Helper()
		if err := o.makeDataDir(l); err == nil || !strings.Contains(err.Error(), "wrong data dir owner or mode") || !strings.Contains(err.Error(), "--data-dir") {
			t.Errorf("%s: makeDataDir = %v", what, err)
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	accepted("a new one", "")
	accepted("one that is there", "")
	if fi, err := os.Stat(dir); err != nil || fi.Mode().Perm() != 0o700 {
		t.Errorf("made %v, %v", fi, err)
	}
	must(os.Chmod(dir, 0o777)) // as many container volumes are
	accepted("a data dir for everybody", "other users of this machine")
	must(os.Chmod(dir, 0o300))
	refused("a data dir that can't be read")
	must(os.Chmod(dir, 0o750))

	pgdata := filepath.Join(dir, "postgres")
	must(os.Mkdir(pgdata, 0o755))
	accepted("an empty PostgreSQL directory", "revoking access")
	must(os.MkdirAll(filepath.Join(pgdata, "pg_wal"), 0o755))
	accepted("one with an empty pg_wal", "")
	if _, err := os.Stat(filepath.Join(pgdata, "pg_wal")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an empty pg_wal is in the way of initdb: %v", err)
	}

	must(os.MkdirAll(pgdata, 0o700))
	must(os.Symlink(t.TempDir(), filepath.Join(pgdata, "pg_wal")))
	accepted("one whose pg_wal is elsewhere", "")
	if _, err := os.Lstat(filepath.Join(pgdata, "pg_wal")); err != nil {
		t.Errorf("the link to the WAL is gone: %v", err)
	}
	must(os.Chmod(pgdata, 0o755))
	accepted("a PostgreSQL directory for everybody, with data", "revoking access")
	must(os.Chmod(pgdata, 0o700))
	if os.Geteuid() == 0 {
		must(os.Chown(dir, 12345, 12345))
		accepted("a data dir of somebody else that may be written", "other users of this machine")
		must(os.Chown(pgdata, 12345, 12345))
		refused("PostgreSQL's data of somebody else")
	}
	file := &options{dataDir: passwordFile(t, "", 0o600)}
	if err := file.makeDataDir(l); err == nil || !strings.Contains(err.Error(), "cannot create data dir: ") {
		t.Errorf("a file as data dir: %v", err)
	}
}

// bin makes a directory of PostgreSQL programs that tell the version.
func bin(t *testing.T, version string, missing string) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range programs {
		if name == missing {
			continue
		}
		if err := os.WriteFile(filepath.Join(dir, name), fmt.Appendf(nil, "#!/bin/sh\necho '%s'\n", version), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestPrograms(t *testing.T) {
	tests := []struct{ version, missing, err string }{
		{"postgres (PostgreSQL) 13.1", "", ""},
		{"postgres (PostgreSQL) 18beta1", "", ""},
		{"postgres (PostgreSQL) 12.22", "", "12"},
		{"postgres (PostgreSQL) 20.0", "", "20"},
		{"something else", "", "cannot tell the version of PostgreSQL in "},
		{"postgres (PostgreSQL) 15.1", "initdb", "program initdb is not in /"},
		{"postgres (PostgreSQL) 15.1", "postgres", "program postgres is not in /"},
	}
	for _, tt := range tests {
		o := valid()
		o.dataDir, o.binPath = t.TempDir(), bin(t, tt.version, tt.missing)
		l, _ := logger()
		err := o.checkPrograms(t.Context(), l)
		if tt.err == "" && err != nil || tt.err != "" && (err == nil || !strings.Contains(err.Error(), tt.err) || !strings.Contains(err.Error(), "--pg-bin-path")) {
			t.Errorf("checkPrograms with %q, without %q = %v, want %q and the flag", tt.version, tt.missing, err, tt.err)
		}
	}
	t.Setenv("PATH", bin(t, "postgres (PostgreSQL) 15.1", "pg_rewind"))
	o := valid()
	o.dataDir = t.TempDir()
	l, _ := logger()
	if err := o.checkPrograms(t.Context(), l); err == nil || !strings.Contains(err.Error(), "pg_rewind is not in $PATH; --pg-bin-path must") {
		t.Errorf("checkPrograms = %v", err)
	}
}

func TestKeeperUID(t *testing.T) {
	for _, uid := range []string{"", "keeper_1", "0"} {
		if err := keeper.CheckUID(uid); err != nil {
			t.Errorf("keeper.CheckUID(%q) = %v", uid, err)
		}
	}
	for _, uid := range []string{"Keeper", "a-b", "a\n", "ä"} {
		if err := keeper.CheckUID(uid); err == nil || !strings.Contains(err.Error(), "not valid. It can contain only lower-case letters, numbers and the underscore character") {
			t.Errorf("keeper.CheckUID(%q) = %v", uid, err)
		}
	}
}

func TestTheSuperuserIsTheSystemsUserUnlessNamed(t *testing.T) {
	var l login
	if err := l.defaultUser(); err != nil || l.user == "" {
		t.Errorf("defaultUser = %v, user %q", err, l.user)
	}
	l = login{user: "me"}
	if err := l.defaultUser(); err != nil || l.user != "me" {
		t.Errorf("defaultUser = %v, user %q", err, l.user)
	}
}

func TestMethodsAreThoseOfTheKeeper(t *testing.T) {
	for _, m := range []credentials.AuthMethod{credentials.Trust, credentials.MD5, credentials.ScramSHA256} {
		if l := (&login{method: string(m)}); !l.knownMethod() || l.keeper().Method != m {
			t.Errorf("method %s is not known", m)
		}
	}
}
