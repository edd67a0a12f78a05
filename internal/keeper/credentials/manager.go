package credentials

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Passwords has the passwords of stolon's roles for all connections, and reads them
// again.
type Manager struct {
	opts Options
	*log.Transitions
	file string // path of the replication password, "" with trust

	mu   sync.Mutex
	last Passwords
}

// Options is what passwords need.
type Options struct {
	Transitions            *log.Transitions
	Superuser, Replication Login
	// SSLMode, "" for prefer, and SSLRootCert secure connections to other instances, as
	// libpq's settings of these names.
	SSLMode, SSLRootCert string
	// Read reads the passwords again; nil: they never change.
	Read    func() (superuser, replication string, err error)
	DataDir string
	Files   statefile.Files // of DataDir
	Cluster *clusterview.Reader
	// Use tells the instance the superuser's password, and the one before to try too.
	SetSuperuserPassword func(now, before string)
	// Streams reports whether the instance has a master and gets WAL from it, or needs none.
	IsStreaming func() bool
	Changed     mono.Signal
}

// New returns the passwords that the logins have, and stores the one that PostgreSQL
// reads.
func New(o Options) (*Manager, error) {
	p := &Manager{
		opts: o, Transitions: o.Transitions,
		last: Passwords{superuser: secret{now: o.Superuser.Password}, replication: secret{now: o.Replication.Password}},
	}
	if o.Replication.Password != "" {
		p.file = filepath.Join(o.DataDir, replicationPassfile)
	}
	return p, p.save()
}

// Superuser returns the name of the superuser.
func (p *Manager) Superuser() string { return p.opts.Superuser.User }

// Passfile returns the path of the file that holds the replication password, "" with trust.
func (p *Manager) Passfile() string { return p.file }

// TLS returns how the role's connections to other instances are secured.
func (p *Manager) TLS(l Login) conf.TLS {
	return conf.TLS{Mode: p.opts.SSLMode, RootCert: p.opts.SSLRootCert, Cert: l.Cert, Key: l.Key}
}

// Passwords returns what was read last.
func (p *Manager) Passwords() Passwords {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last
}

// Passwords are the passwords of stolon's roles. An operator changes the files
// that hold them one keeper after the other, while PostgreSQL knows one of them
// at a time: the master's, which gives the roles its own as soon as it reads a
// new one. So every other keeper goes on trying the one before as well, in
// turn, for as long as it does not stream.
type Passwords struct {
	superuser, replication secret
	Version                int  // counts the changes
	older                  bool // it is the turn of the ones before
}

type secret struct {
	now, before string // before is "" when there was none
}

// in returns the password to try.
func (s secret) in(older bool) string {
	if older && s.before != "" {
		return s.before
	}
	return s.now
}

// changed returns s with the password that was read.
func (s secret) changed(now string) secret {
	if now == s.now {
		return s
	}
	return secret{now: now, before: s.now}
}

// AsReplication and AsSuperuser complete a source with who connects there.
func (p *Manager) AsReplication(from postgresql.Source) postgresql.Source {
	s := p.Passwords()
	from.User, from.Password, from.TLS = p.opts.Replication.User, s.replication.in(s.older), p.TLS(p.opts.Replication)
	from.Method = string(p.opts.Replication.Method)
	return from
}

// ReplicationLogins returns the source once for each password that the replication role may have.
func (p *Manager) ReplicationLogins(from postgresql.Source) []postgresql.Source {
	from = p.AsReplication(from)
	out := []postgresql.Source{from}
	if s := p.Passwords().replication; s.before != "" {
		other := from
		other.Password = s.in(from.Password == s.now)
		out = append(out, other)
	}
	return out
}

func (p *Manager) AsSuperuser(from postgresql.Source) postgresql.Source {
	s := p.Passwords()
	from.User, from.Password, from.TLS = p.opts.Superuser.User, s.superuser.in(s.older), p.TLS(p.opts.Superuser)
	from.Method = string(p.opts.Superuser.Method)
	from.Slot = ""
	return from
}

// replicationPassfile is the file of the replication password, beside the local state.
const replicationPassfile = "replication.pgpass"

// save writes the replication password where only the keeper's user
// reads it, for PostgreSQL's WAL receiver.
func (p *Manager) save() error {
	if p.file == "" {
		return nil
	}
	s := p.Passwords()
	line := conf.PassfileLine("*", "*", p.opts.Replication.User, s.replication.in(s.older))
	if err := p.opts.Files.Save(replicationPassfile, []byte(line)); err != nil {
		if there, loadErr := p.opts.Files.Load(replicationPassfile); loadErr == nil && string(there) == line {
			return nil // a full disk doesn't keep the keeper from its running PostgreSQL
		}
		return fmt.Errorf("save %s: %w", replicationPassfile, err)
	}
	return nil
}

// Run reads the passwords every sleepInterval.
func (p *Manager) Run(ctx context.Context) {
	if p.opts.Read == nil {
		return
	}
	timer := time.NewTimer(p.opts.Cluster.View().Settings().SleepInterval.Duration)
	defer timer.Stop()
	var last [2]string
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		if err := p.read(&last); err != nil {
			p.LogTransition("passwords", err.Error(), zap.ErrorLevel, "going on with the passwords read before", zap.Error(err))
		} else {
			p.LogTransition("passwords", "", zap.InfoLevel, "passwords can be read again")
		}
		timer.Reset(p.opts.Cluster.View().Settings().SleepInterval.Duration)
	}
}

// read takes what was read twice: a file may be in the middle of
// being written.
func (p *Manager) read(last *[2]string) error {
	superuser, replication, err := p.opts.Read()
	if err != nil {
		return err
	}
	was := p.Passwords()
	now := was
	if read := [2]string{superuser, replication}; read != *last {
		*last = read
		return nil
	}
	now.superuser, now.replication = now.superuser.changed(superuser), now.replication.changed(replication)
	changed := now != was
	switch {
	case changed:
		now.Version, now.older = now.Version+1, false
		p.opts.SetSuperuserPassword(now.superuser.now, now.superuser.before)
		p.Logger.Info("passwords have changed", zap.Bool("superuser", now.superuser != was.superuser), zap.Bool("replication", now.replication != was.replication))
	case now.Version > 0 && !p.opts.IsStreaming():
		now.older = !now.older
	default:
		return nil
	}
	p.mu.Lock()
	p.last = now
	p.mu.Unlock()
	if changed {
		p.opts.Changed.Notify()
	}
	return p.save()
}

func (p *Manager) Roles(s Passwords) postgresql.Roles {
	return postgresql.Roles{
		Superuser: p.opts.Superuser.User, SuperuserPassword: s.superuser.now,
		Replication: p.opts.Replication.User, ReplicationPassword: s.replication.now,
		// md5 in pg_hba.conf takes them too.
		Scram: p.opts.Superuser.Method == ScramSHA256 || p.opts.Replication.Method == ScramSHA256,
	}
}

// InitDB returns with which superuser a new data directory is made.
func (p *Manager) InitDB(s Passwords) postgresql.InitDBOptions {
	return postgresql.InitDBOptions{Superuser: p.opts.Superuser.User, Password: s.superuser.now, Scram: p.opts.Superuser.Method == ScramSHA256}
}
