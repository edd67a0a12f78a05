package credentials

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"

	"go.uber.org/zap"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// replicationPassfile is the name of the WAL receiver's password file in the keeper's data directory.
const replicationPassfile = "replication.pgpass"

// Options configures a Manager.
type Options struct {
	Transitions            *log.Transitions
	Superuser, Replication Login
	// SSLMode and SSLRootCert are libpq's settings for connections to other instances.
	SSLMode, SSLRootCert string
	// Read reads the passwords again. If it is nil, they never change.
	Read    func() (superuser, replication string, err error)
	DataDir string
	Files   statefile.Files // of DataDir
	Cluster *clusterview.Reader

	// SetSuperuserPassword passes a changed password to the client of the local instance.
	SetSuperuserPassword func(current, previous string)
	// IsStreaming reports whether the instance is streaming from its upstream, or needs none.
	IsStreaming func() bool
	// Changed is notified when a password has changed.
	Changed mono.Signal
}

// Manager provides the current credentials for all connections. It is safe for concurrent use.
type Manager struct {
	opts Options

	mu        sync.Mutex
	passwords Passwords
}

// New returns a Manager with the logins' passwords, and writes the WAL receiver's password file.
func New(o Options) (*Manager, error) {
	m := &Manager{opts: o}
	m.passwords.superuser.current = o.Superuser.Password
	m.passwords.replication.current = o.Replication.Password
	return m, m.writePassfile()
}

// Superuser returns the name of the superuser.
func (m *Manager) Superuser() string { return m.opts.Superuser.User }

// Passfile returns the path of the WAL receiver's password file, or "" if it needs no password.
func (m *Manager) Passfile() string {
	if m.opts.Replication.Password == "" {
		return ""
	}
	return filepath.Join(m.opts.DataDir, replicationPassfile)
}

// TLS returns the TLS settings for a login's connections to other instances.
func (m *Manager) TLS(l Login) postgresql.TLS {
	return postgresql.TLS{Mode: m.opts.SSLMode, RootCert: m.opts.SSLRootCert, Cert: l.Cert, Key: l.Key}
}

// Passwords returns the current passwords.
func (m *Manager) Passwords() Passwords {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.passwords
}

// AsReplication returns the source with the replication role's login.
func (m *Manager) AsReplication(source postgresql.Source) postgresql.Source {
	p := m.Passwords()
	return m.withLogin(source, m.opts.Replication, p.replication.pick(p.usePrevious))
}

// AsSuperuser returns the source with the superuser's login, and without a slot.
func (m *Manager) AsSuperuser(source postgresql.Source) postgresql.Source {
	p := m.Passwords()
	source.Slot = ""
	return m.withLogin(source, m.opts.Superuser, p.superuser.pick(p.usePrevious))
}

// ReplicationLogins returns the source once for each password that the replication role may have,
// beginning with that of AsReplication.
func (m *Manager) ReplicationLogins(source postgresql.Source) []postgresql.Source {
	p := m.Passwords()
	sources := []postgresql.Source{m.withLogin(source, m.opts.Replication, p.replication.pick(p.usePrevious))}
	if p.replication.previous != "" {
		sources = append(sources, m.withLogin(source, m.opts.Replication, p.replication.pick(!p.usePrevious)))
	}
	return sources
}

func (m *Manager) withLogin(source postgresql.Source, login Login, password string) postgresql.Source {
	source.User = login.User
	source.Password = password
	source.Method = string(login.Method)
	source.TLS = m.TLS(login)
	return source
}

// Roles returns the roles with the current passwords of p.
func (m *Manager) Roles(p Passwords) postgresql.Roles {
	return postgresql.Roles{
		Superuser:           m.opts.Superuser.User,
		SuperuserPassword:   p.superuser.current,
		Replication:         m.opts.Replication.User,
		ReplicationPassword: p.replication.current,
		// The md5 method accepts SCRAM verifiers too.
		Scram: m.opts.Superuser.Method == ScramSHA256 || m.opts.Replication.Method == ScramSHA256,
	}
}

// InitDB returns the options of initdb that create the superuser with the current password of p.
func (m *Manager) InitDB(p Passwords) postgresql.InitDBOptions {
	return postgresql.InitDBOptions{
		Superuser: m.opts.Superuser.User,
		Password:  p.superuser.current,
		Scram:     m.opts.Superuser.Method == ScramSHA256,
	}
}

// Run reads the passwords every sleepInterval until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	if m.opts.Read == nil {
		return
	}

	var previous [2]string
	for mono.Sleep(ctx, m.opts.Cluster.View().Settings().SleepInterval.Duration) {
		superuser, replication, err := m.opts.Read()
		if err == nil {
			// A file may be partly written, so only a value that was read twice counts.
			read := [2]string{superuser, replication}
			if read == previous {
				err = m.update(superuser, replication)
			}
			previous = read
		}

		if err != nil {
			m.opts.Transitions.LogTransition("passwords", err.Error(), zap.ErrorLevel,
				"cannot reload the passwords, keeping the previous ones", zap.Error(err))
		} else {
			m.opts.Transitions.LogTransition("passwords", "", zap.InfoLevel, "passwords can be read again")
		}
	}
}

// update adopts changed passwords, or alternates between the current and the previous ones.
func (m *Manager) update(superuser, replication string) error {
	old := m.Passwords()
	next := old
	next.superuser = old.superuser.updated(superuser)
	next.replication = old.replication.updated(replication)

	changed := next != old
	switch {
	case changed:
		next.Version++
		next.usePrevious = false
		m.opts.SetSuperuserPassword(next.superuser.current, next.superuser.previous)
		m.opts.Transitions.Logger.Info("passwords have changed",
			zap.Bool("superuser", next.superuser != old.superuser),
			zap.Bool("replication", next.replication != old.replication))
	case old.Version > 0 && !m.opts.IsStreaming():
		next.usePrevious = !old.usePrevious
	default:
		return nil
	}

	m.mu.Lock()
	m.passwords = next
	m.mu.Unlock()
	if changed {
		m.opts.Changed.Notify()
	}
	return m.writePassfile()
}

// writePassfile writes the replication password to a file that only the keeper's user can read.
func (m *Manager) writePassfile() error {
	if m.Passfile() == "" {
		return nil
	}
	p := m.Passwords()
	line := conf.PassfileLine("*", "*", m.opts.Replication.User, p.replication.pick(p.usePrevious))

	err := m.opts.Files.Save(replicationPassfile, []byte(line))
	if err == nil {
		return nil
	}
	if existing, loadErr := m.opts.Files.Load(replicationPassfile); loadErr == nil && string(existing) == line {
		return nil // a full disk must not keep the keeper from managing a running PostgreSQL
	}
	return fmt.Errorf("save %s: %w", replicationPassfile, err)
}
