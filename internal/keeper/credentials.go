package keeper

import (
	"context"
	"fmt"
	"sync"

	"go.uber.org/zap"

	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// credentials provides the current logins for all connections, and picks up changed passwords without a restart. It is
// safe for concurrent use.
type credentials struct {
	opts        Options
	transitions *log.Transitions

	mu        sync.Mutex
	passwords passwordSet
}

// newCredentials returns the logins in o, and writes the WAL receiver's password file.
func newCredentials(o Options, transitions *log.Transitions) (*credentials, error) {
	c := &credentials{opts: o, transitions: transitions}
	c.passwords.superuser.current = o.Superuser.Password
	c.passwords.replication.current = o.Replication.Password
	return c, c.writePassfile()
}

// Superuser returns the name of the superuser.
func (c *credentials) Superuser() string { return c.opts.Superuser.User }

// Passwords returns the current passwords.
func (c *credentials) Passwords() passwordSet {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.passwords
}

// AsReplication returns the source with the replication role's login.
func (c *credentials) AsReplication(source postgresql.Source) postgresql.Source {
	p := c.Passwords()
	return withLogin(source, c.opts.Replication, p.replication.pick(p.usePrevious))
}

// AsSuperuser returns the source with the superuser's login, and without a slot.
func (c *credentials) AsSuperuser(source postgresql.Source) postgresql.Source {
	p := c.Passwords()
	source.Slot = ""
	return withLogin(source, c.opts.Superuser, p.superuser.pick(p.usePrevious))
}

// ReplicationLogins returns the source once for each password that the replication role may have,
// beginning with that of AsReplication.
func (c *credentials) ReplicationLogins(source postgresql.Source) []postgresql.Source {
	p := c.Passwords()
	sources := []postgresql.Source{withLogin(source, c.opts.Replication, p.replication.pick(p.usePrevious))}
	if p.replication.previous != "" {
		sources = append(sources, withLogin(source, c.opts.Replication, p.replication.pick(!p.usePrevious)))
	}
	return sources
}

func withLogin(source postgresql.Source, login postgresql.Login, password string) postgresql.Source {
	source.Login = login
	source.Password = password
	return source
}

// Roles returns the roles with the current passwords of p.
func (c *credentials) Roles(p passwordSet) postgresql.Roles {
	return postgresql.Roles{
		Superuser:           c.opts.Superuser.User,
		SuperuserPassword:   p.superuser.current,
		Replication:         c.opts.Replication.User,
		ReplicationPassword: p.replication.current,
		// The md5 method accepts SCRAM verifiers too.
		Scram: c.opts.Superuser.Method == postgresql.ScramSHA256 || c.opts.Replication.Method == postgresql.ScramSHA256,
	}
}

// InitDB returns the options of initdb that create the superuser with the current password of p.
func (c *credentials) InitDB(p passwordSet) postgresql.InitDBOptions {
	return postgresql.InitDBOptions{
		Superuser: c.opts.Superuser.User,
		Password:  p.superuser.current,
		Scram:     c.opts.Superuser.Method == postgresql.ScramSHA256,
	}
}

// run reads the passwords every sleepInterval until ctx ends, and notifies changed of a new one.
func (c *credentials) run(ctx context.Context, status statusSource, changed mono.Signal) {
	if c.opts.Passwords == nil {
		return
	}

	var previous [2]string
	for mono.Sleep(ctx, status.load().cluster.Settings().SleepInterval.Duration) {
		superuser, replication, err := c.opts.Passwords()
		if err == nil {
			// A file may be partly written, so only a value that was read twice counts.
			read := [2]string{superuser, replication}
			if read == previous {
				err = c.update(superuser, replication, status.load().streamsIfStandby(), changed)
			}
			previous = read
		}

		if err != nil {
			c.transitions.LogTransition("passwords", err.Error(), zap.ErrorLevel,
				"cannot reload the passwords, keeping the previous ones", zap.Error(err))
		} else {
			c.transitions.LogTransition("passwords", "", zap.InfoLevel, "passwords can be read again")
		}
	}
}

// update adopts changed passwords, or alternates between the current and the previous ones.
func (c *credentials) update(superuser, replication string, streaming bool, notify mono.Signal) error {
	old := c.Passwords()
	next := old
	next.superuser = old.superuser.updated(superuser)
	next.replication = old.replication.updated(replication)

	changed := next != old
	switch {
	case changed:
		next.Version++
		next.usePrevious = false
		c.opts.Client.SetPassword(next.superuser.current, next.superuser.previous)
		c.transitions.Logger.Info("passwords have changed",
			zap.Bool("superuser", next.superuser != old.superuser),
			zap.Bool("replication", next.replication != old.replication))
	case old.Version > 0 && !streaming:
		next.usePrevious = !old.usePrevious
	default:
		return nil
	}

	c.mu.Lock()
	c.passwords = next
	c.mu.Unlock()
	if changed {
		notify.Notify()
	}
	return c.writePassfile()
}

// writePassfile writes the replication password to a file that only the keeper's user can read.
func (c *credentials) writePassfile() error {
	if c.opts.Passfile() == "" {
		return nil
	}
	p := c.Passwords()
	line := conf.PassfileLine("*", "*", c.opts.Replication.User, p.replication.pick(p.usePrevious))

	err := c.opts.Files.Save(conf.PassfileName, []byte(line))
	if err == nil {
		return nil
	}
	if existing, loadErr := c.opts.Files.Load(conf.PassfileName); loadErr == nil && string(existing) == line {
		return nil // a full disk must not keep the keeper from managing a running PostgreSQL
	}
	return fmt.Errorf("save %s: %w", conf.PassfileName, err)
}

// passwordSet is a snapshot of the passwords of stolon's roles.
//
// An operator changes the password files one keeper at a time, but PostgreSQL knows only one password
// per role: the one that the master's keeper has read last. So a keeper whose passwords have changed
// alternates between the current and the previous ones for as long as its standby isn't streaming.
type passwordSet struct {
	// Version counts the changes.
	Version int

	superuser, replication password
	usePrevious            bool
}

// password is a role's current password, and the previous one if it has changed.
type password struct{ current, previous string }

// pick returns the password to try.
func (p password) pick(usePrevious bool) string {
	if usePrevious && p.previous != "" {
		return p.previous
	}
	return p.current
}

// updated returns p with a new current password.
func (p password) updated(current string) password {
	if current == p.current {
		return p
	}
	return password{current: current, previous: p.current}
}
