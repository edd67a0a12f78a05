package preflight

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strings"
	"unicode/utf8"

	"go.uber.org/zap"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/tlsfile"
)

// maxIdentifierLength is the number of bytes at which PostgreSQL truncates a name.
const maxIdentifierLength = 63

// Role is one of the two database roles that a keeper manages, with the values of its flags.
type Role struct {
	*postgresql.Login
	Name  string // in messages
	infix string // of its flags
}

// Roles returns the two roles. They point into c, so a change of a role changes c.
func (c *Config) Roles() (superuser, replication Role) {
	return Role{&c.Superuser, "superuser", "su"}, Role{&c.Replication, "replication user", "repl"}
}

// FlagName returns the name of one of the role's flags: "pg-su-password" for "password".
func (l Role) FlagName(suffix string) string { return "pg-" + l.infix + "-" + suffix }

// ReadPasswords reads the password files again and returns the current passwords.
func (c *Config) ReadPasswords() (superuser, replication string, err error) {
	copied := *c
	su, repl := copied.Roles()
	silent := zap.NewNop()
	for _, l := range []Role{su, repl} {
		if err := l.readPasswordFile(silent); err != nil {
			return "", "", err
		}
		if err := l.trimPassword(silent); err != nil {
			return "", "", err
		}
		if err := l.checkValues(); err != nil {
			return "", "", err
		}
	}

	if su.User == repl.User && su.Password != repl.Password {
		return "", "", errors.New("superuser and replication user are the same, but their new passwords are not")
	}
	return su.Password, repl.Password, nil
}

// checkLogins validates the flags of both roles and reads their password files.
func (c *Config) checkLogins(log *zap.Logger) error {
	su, repl := c.Roles()
	for _, check := range []func() error{
		repl.checkMethod,
		repl.checkUserGiven,
		func() error { return repl.checkTrust(log) },
		func() error { return su.checkTrust(log) },
		repl.checkPasswordGiven,
		su.checkMethod,
		su.checkPasswordGiven,
		func() error { return cmp.Or(repl.checkCert(c.TLS), su.checkCert(c.TLS)) },
		su.checkPeerLogin,
		func() error { return repl.readPasswordFile(log) },
		func() error { return su.readPasswordFile(log) },
		func() error { return su.trimPassword(log) },
		func() error { return repl.trimPassword(log) },
		repl.checkValues,
		su.checkValues,
	} {
		if err := check(); err != nil {
			return err
		}
	}
	su.warnIfCertNamesAnother(log)
	repl.warnIfCertNamesAnother(log)

	if su.User != repl.User {
		return nil
	}
	log.Warn("superuser name and replication user name are the same. Different users are suggested.")
	if su.Method != repl.Method {
		return errors.New("do not support different auth methods when utilizing superuser for replication. " +
			"Give both the same method, or choose another --pg-repl-username")
	}
	if su.Password != repl.Password {
		return errors.New("provided superuser name and replication user name are the same " +
			"but provided passwords are different; give both the same password, or choose another --pg-repl-username")
	}
	return nil
}

func (l Role) flag(suffix string) string { return "--" + l.FlagName(suffix) }

func (l Role) hasPassword() bool { return l.Password != "" || l.PasswordFile != "" }

// defaultToCurrentUser names the role after the operating system user, unless it has a name.
func (l Role) defaultToCurrentUser() error {
	if l.User != "" {
		return nil
	}
	current, err := user.Current()
	if err == nil {
		l.User = current.Username
		return nil
	}
	if l.User = os.Getenv("USER"); l.User == "" {
		return fmt.Errorf("cannot get current user: %w; name the %s with %s", err, l.Name, l.flag("username"))
	}
	return nil
}

func (l Role) checkMethod() error {
	switch l.Method {
	case postgresql.MD5, postgresql.ScramSHA256, postgresql.Cert, postgresql.Trust:
		return nil
	}
	return fmt.Errorf("%s must be one of: md5, scram-sha-256, cert, trust", l.flag("auth-method"))
}

func (l Role) checkUserGiven() error {
	if l.User == "" {
		return fmt.Errorf("%s is required", l.flag("username"))
	}
	return nil
}

func (l Role) checkTrust(log *zap.Logger) error {
	if l.Method != postgresql.Trust {
		return nil
	}
	log.Warn("not utilizing a password for the "+l.Name+": anybody who can reach PostgreSQL can log in as it",
		zap.String("flag", l.flag("auth-method")))
	if l.hasPassword() {
		return fmt.Errorf("can not utilize %s trust together with %s or %s; remove the password, or choose another method",
			l.flag("auth-method"), l.flag("password"), l.flag("passwordfile"))
	}
	return nil
}

func (l Role) checkPasswordGiven() error {
	switch {
	case l.Method == postgresql.Trust:
		return nil
	case !l.hasPassword() && l.Method != postgresql.Cert:
		return fmt.Errorf("one of %s or %s is required", l.flag("password"), l.flag("passwordfile"))
	case l.Password != "" && l.PasswordFile != "":
		return fmt.Errorf("only one of %s or %s must be provided", l.flag("password"), l.flag("passwordfile"))
	}
	return nil
}

// checkPeerLogin verifies that a superuser with a certificate and no password can log in at the Unix
// socket. That login uses peer authentication, so the role must have the name of the operating system user.
func (l Role) checkPeerLogin() error {
	if l.Method != postgresql.Cert || l.hasPassword() {
		return nil
	}
	if current, err := user.Current(); err != nil || current.Username != l.User {
		return errors.New("--pg-su-auth-method cert without a password needs a superuser (--pg-su-username) " +
			"with the name of the user who runs the keeper; give --pg-su-passwordfile")
	}
	return nil
}

func (l Role) readPasswordFile(log *zap.Logger) error {
	if l.PasswordFile == "" {
		return nil
	}
	info, err := os.Stat(l.PasswordFile)
	if err != nil {
		return fmt.Errorf("cannot read pg %s password: %w", l.Name, err)
	}
	if tlsfile.KeyTooOpen(ownerOf(info), info.Mode()) {
		log.Warn("password file permissions are too open: chmod 0600 it",
			zap.String("file", l.PasswordFile), zap.Stringer("mode", info.Mode().Perm()))
	}

	content, err := os.ReadFile(l.PasswordFile)
	if err != nil {
		return fmt.Errorf("cannot read pg %s password: %w", l.Name, err)
	}
	l.Password = string(content)
	if l.Password == "" {
		return fmt.Errorf("cannot read pg %s password: %s %s is empty; write the password into it",
			l.Name, l.flag("passwordfile"), l.PasswordFile)
	}
	return nil
}

func (l Role) trimPassword(log *zap.Logger) error {
	trimmed := strings.TrimRight(l.Password, "\r\n")
	if l.Method == postgresql.Trust || trimmed == l.Password {
		return nil
	}

	log.Warn(l.Name + " password contain trailing new line, removing")
	l.Password = trimmed
	if trimmed == "" {
		return fmt.Errorf("%s password is empty after removing trailing new line; write one into the file of %s",
			l.Name, l.flag("passwordfile"))
	}
	return nil
}

// checkValues rejects a name or password that PostgreSQL would reject or truncate during initialization.
func (l Role) checkValues() error {
	userFlag, passwordFlag := l.flag("username"), l.flag("password")
	if l.PasswordFile != "" {
		passwordFlag = l.flag("passwordfile")
	}

	switch {
	case l.User == "none" || l.User == "public" || strings.HasPrefix(l.User, "pg_"):
		return fmt.Errorf("%s %s: PostgreSQL reserves this name for itself; choose another one", userFlag, l.User)
	case len(l.User) > maxIdentifierLength:
		return fmt.Errorf("%s %s has %d bytes, PostgreSQL allows %d; choose a shorter name",
			userFlag, l.User, len(l.User), maxIdentifierLength)
	case !isSingleLineText(l.User):
		return fmt.Errorf("%s %q contains a line break or invalid UTF-8; choose another name", userFlag, l.User)
	case !isSingleLineText(l.Password):
		return fmt.Errorf("the password of %s contains a line break, a zero byte or invalid UTF-8; choose another one",
			passwordFlag)
	}
	return nil
}

func isSingleLineText(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsAny(s, "\x00\r\n")
}
