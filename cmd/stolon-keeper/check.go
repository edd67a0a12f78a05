package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/credentials"
	"stolon/internal/postgresql/conf"
)

// login is the flags of one role.
type login struct {
	kind                         string // "repl" or "su", as in the flags
	name                         string // "replication user" or "superuser", as in messages
	user, method, password, file string
	cert, key                    string
}

func (l *login) add(fs *pflag.FlagSet, kind, name string) {
	l.kind, l.name = kind, name
	fs.StringVar(&l.method, "pg-"+kind+"-auth-method", "md5", "how PostgreSQL authenticates the "+name+": scram-sha-256 (recommended), md5, cert (see --pg-"+kind+"-sslcert) or trust")
	def := "required"
	if kind == "su" {
		def = "default the user that runs the keeper"
	}
	fs.StringVar(&l.user, "pg-"+kind+"-username", "", "name of the "+name+" ("+def+"); the same on all keepers")
	fs.StringVar(&l.password, "pg-"+kind+"-password", "", "password of the "+name+"; other users of this machine can see it, so use the file instead")
	fs.StringVar(&l.file, "pg-"+kind+"-passwordfile", "", "file with the password of the "+name+"; a changed password is applied automatically")
	fs.StringVar(&l.cert, "pg-"+kind+"-sslcert", "", "file with the certificate, PEM, with which this keeper logs in to other instances as the "+name+"; its common name must be the user name")
	fs.StringVar(&l.key, "pg-"+kind+"-sslkey", "", "file with the key of --pg-"+kind+"-sslcert, PEM, mode 0600")
}

// defaultUser takes the operating system's user for an unnamed superuser.
func (l *login) defaultUser() error {
	if l.user != "" {
		return nil
	}
	if u, err := user.Current(); err == nil {
		l.user = u.Username
	} else if l.user = os.Getenv("USER"); l.user == "" {
		return fmt.Errorf("cannot get current user: %w; name the superuser with --pg-su-username", err)
	}
	return nil
}

func (l *login) keeper() credentials.Login {
	return credentials.Login{User: l.user, Password: l.password, Method: credentials.AuthMethod(l.method), Cert: l.cert, Key: l.key}
}

func (l *login) trust() bool { return l.method == string(credentials.Trust) }

func (l *login) certified() bool { return l.method == string(credentials.Cert) }

func (l *login) knownMethod() bool {
	return l.trust() || l.certified() || l.method == string(credentials.MD5) || l.method == string(credentials.ScramSHA256)
}

func (l *login) checkTrust(log *zap.Logger) error {
	if !l.trust() {
		return nil
	}
	log.Warn("not utilizing a password for the "+l.name+": whoever reaches PostgreSQL can be it", zap.String("flag", "--pg-"+l.kind+"-auth-method"))
	if l.password != "" || l.file != "" {
		return fmt.Errorf("can not utilize --pg-%[1]s-auth-method trust together with --pg-%[1]s-password or --pg-%[1]s-passwordfile", l.kind)
	}
	return nil
}

func (l *login) checkPassword() error {
	switch {
	case l.trust():
		return nil
	case l.password == "" && l.file == "" && !l.certified():
		return fmt.Errorf("one of --pg-%[1]s-password or --pg-%[1]s-passwordfile is required", l.kind)
	case l.password != "" && l.file != "":
		return fmt.Errorf("only one of --pg-%[1]s-password or --pg-%[1]s-passwordfile must be provided", l.kind)
	}
	return nil
}

func (l *login) readFile(log *zap.Logger) error {
	if l.file == "" {
		return nil
	}
	what := map[string]string{"repl": "pg replication user", "su": "pg superuser"}[l.kind]
	fi, err := os.Stat(l.file)
	if err == nil {
		if secretTooOpen(ownerOf(fi), fi.Mode()) {
			log.Warn("password file permissions are too open: chmod 0600 it", zap.String("file", l.file), zap.Stringer("mode", fi.Mode().Perm()))
		}
		var b []byte
		b, err = os.ReadFile(l.file)
		l.password = string(b)
	}
	if err != nil {
		return fmt.Errorf("cannot read %s password: %w", what, err)
	}
	if l.password == "" {
		return fmt.Errorf("cannot read %s password: --pg-%s-passwordfile %s is empty", what, l.kind, l.file)
	}
	return nil
}

func (l *login) trim(log *zap.Logger) error {
	if l.trust() {
		return nil
	}
	trimmed := strings.TrimRight(l.password, "\r\n")
	if trimmed != l.password {
		log.Warn(l.name + " password contain trailing new line, removing")
		l.password = trimmed
		if trimmed == "" {
			return fmt.Errorf("%s password is empty after removing trailing new line", l.name)
		}
	}
	return nil
}

// checkAddresses fills in the advertised address, and warns of one that others
// may not reach.
func (o *options) checkAddresses(ctx context.Context, log *zap.Logger) error {
	if o.listenAddress == "" {
		return errors.New("--pg-listen-address is required")
	}
	if o.advertiseAddress == "" {
		o.advertiseAddress = o.listenAddress
	}
	if o.advertPort == "" {
		o.advertPort = o.port
	}
	if o.advertiseAddress == "*" {
		return errors.New("--pg-listen-address * needs a --pg-advertise-address at which others reach this host")
	}
	if err := o.checkEndpoints(); err != nil {
		return err
	}
	ips := []string{o.advertiseAddress}
	if net.ParseIP(o.advertiseAddress) == nil {
		var err error
		if ips, err = net.DefaultResolver.LookupHost(ctx, o.advertiseAddress); err != nil {
			log.Warn("provided --pg-advertise-address can't be resolved", zap.String("address", o.advertiseAddress), zap.Error(err))
			return nil
		}
		log.Warn("provided --pg-advertise-address is not an ip address but a hostname, which others may resolve differently: better use an ip address", zap.String("address", o.advertiseAddress))
	}
	for _, s := range ips {
		if ip := net.ParseIP(s); ip != nil && (ip.IsLoopback() || ip.IsUnspecified()) {
			log.Warn("provided --pg-advertise-address is a loopback ip: other hosts will not reach it", zap.String("address", o.advertiseAddress), zap.String("ip", s))
			break
		}
	}
	return nil
}

// checkLogins checks and reads what the flags say of both roles.
func (o *options) checkLogins(log *zap.Logger) error {
	if !o.repl.knownMethod() {
		return errors.New("--pg-repl-auth-method must be one of: md5, scram-sha-256, cert, trust")
	}
	if o.repl.user == "" {
		return errors.New("--pg-repl-username is required")
	}
	if err := o.repl.checkTrust(log); err != nil {
		return err
	}
	if err := o.su.checkTrust(log); err != nil {
		return err
	}
	if err := o.repl.checkPassword(); err != nil {
		return err
	}
	if !o.su.knownMethod() {
		return errors.New("--pg-su-auth-method must be one of: md5, scram-sha-256, cert, trust")
	}
	if err := o.su.checkPassword(); err != nil {
		return err
	}
	if err := cmp.Or(o.repl.checkCert(o.tls), o.su.checkCert(o.tls)); err != nil {
		return err
	}
	if err := o.su.checkPeer(); err != nil {
		return err
	}
	if err := o.repl.readFile(log); err != nil {
		return err
	}
	if err := o.su.readFile(log); err != nil {
		return err
	}
	if err := o.su.trim(log); err != nil {
		return err
	}
	if err := o.repl.trim(log); err != nil {
		return err
	}
	if err := cmp.Or(o.repl.checkValues(), o.su.checkValues()); err != nil {
		return err
	}
	if o.su.user != o.repl.user {
		return nil
	}
	log.Warn("superuser name and replication user name are the same. Different users are suggested.")
	if o.su.method != o.repl.method {
		return errors.New("do not support different auth methods when utilizing superuser for replication.")
	}
	if o.su.password != o.repl.password {
		return errors.New("provided superuser name and replication user name are the same but provided passwords are different")
	}
	return nil
}

// checkPeer returns an error if the superuser has neither password nor certificate and
// isn't the user who runs the keeper, the only one that PostgreSQL lets in by the socket then.
func (l *login) checkPeer() error {
	if !l.certified() || l.password != "" || l.file != "" {
		return nil
	}
	if u, err := user.Current(); err != nil || u.Username != l.user {
		return errors.New("--pg-su-auth-method cert without a password needs a superuser (--pg-su-username) with the name of the user who runs the keeper; give --pg-su-passwordfile")
	}
	return nil
}

// passwords reads the files again.
func (o *options) passwords() (superuser, replication string, err error) {
	su, repl, silent := o.su, o.repl, zap.NewNop()
	for _, l := range []*login{&su, &repl} {
		if err := errors.Join(l.readFile(silent), l.trim(silent), l.checkValues()); err != nil {
			return "", "", err
		}
	}
	if su.user == repl.user && su.password != repl.password {
		return "", "", errors.New("superuser and replication user are the same, but their new passwords are not")
	}
	return su.password, repl.password, nil
}

var programs = []string{"postgres", "initdb", "pg_basebackup", "pg_rewind"}

// checkPrograms finds out now what would otherwise fail in the middle of a
// failover.
func (o *options) checkPrograms(ctx context.Context, log *zap.Logger) error {
	where := cmp.Or(o.binPath, "$PATH")
	for _, name := range programs {
		if _, err := lookPath(o.binPath, name); err != nil {
			return fmt.Errorf("PostgreSQL's program %s is not in %s; --pg-bin-path must name the directory with the programs of PostgreSQL 13 to 19", name, where)
		}
	}
	instance, err := o.instance(log)
	if err != nil {
		return err
	}
	defer instance.Close()
	major, _, err := instance.Version(ctx)
	if err != nil {
		return fmt.Errorf("cannot tell the version of PostgreSQL in %s (--pg-bin-path): %w", where, err)
	}
	if err := conf.CheckVersion(major); err != nil {
		return fmt.Errorf("%w (--pg-bin-path)", err)
	}
	return nil
}

// lookPath finds a program without running it.
func lookPath(dir, name string) (string, error) {
	dirs := filepath.SplitList(os.Getenv("PATH"))
	if dir != "" {
		dirs = []string{dir}
	}
	for _, d := range dirs {
		path := filepath.Join(d, name)
		if fi, err := os.Stat(path); err == nil && !fi.IsDir() && fi.Mode()&0o111 != 0 {
			return path, nil
		}
	}
	return "", os.ErrNotExist
}

const highestPriority = 1000

// checkPreference checks --priority and --zone.
func (o *options) checkPreference() error {
	if o.priority < 0 || o.priority > highestPriority {
		return fmt.Errorf("--priority %d is not from 0 (never master) to %d", o.priority, highestPriority)
	}
	if len(o.zone) > 63 || o.zone != cluster.Printable(o.zone) {
		return fmt.Errorf("--zone %s is not a name of at most 63 printable characters", strconv.QuoteToASCII(o.zone))
	}
	return nil
}
