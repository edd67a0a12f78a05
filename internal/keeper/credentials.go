package keeper

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/execute"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/conninfo"
)

// credentialsClient is the part of Client with which passwords are tried and put to use.
type credentialsClient interface {
	SetPassword(password string)
	InspectPeer(ctx context.Context, peer postgresql.Source) (postgresql.PeerState, error)
	InspectUpstream(ctx context.Context, conninfo string) (postgresql.UpstreamState, error)
	CheckReplicationLogin(ctx context.Context, from postgresql.Source) error
}

// credentials provides the current logins for all connections, and picks up changed passwords without a restart. It is
// safe for concurrent use.
type credentials struct {
	setup       conf.Setup
	read        func() (superuser, replication string, err error) // Options.Passwords
	client      credentialsClient
	files       statefile.Files
	snapshots   snapshot.Source
	transitions *log.Transitions
	changed     mono.Signal // notified of a new password
	written     string      // the content of the password file; only run uses it after newCredentials

	mu        sync.Mutex
	passwords passwordSet
}

// newCredentials returns the logins in o, and writes the WAL receiver's password file.
func newCredentials(
	o Options, snapshots snapshot.Source, transitions *log.Transitions, changed mono.Signal,
) (*credentials, error) {
	c := &credentials{
		setup: o.Setup, read: o.Passwords, client: o.Client, files: o.Files,
		snapshots: snapshots, transitions: transitions, changed: changed,
	}
	c.passwords.superuser.current = o.Superuser.Password
	c.passwords.replication.current = o.Replication.Password
	return c, c.writePassfile()
}

// Passwords returns the current passwords.
func (c *credentials) Passwords() passwordSet {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.passwords
}

// AsReplication returns the source with the replication role's login.
func (c *credentials) AsReplication(source postgresql.Source) postgresql.Source {
	return withLogin(source, c.setup.Replication, c.Passwords().replication.inUse())
}

// AsSuperuser returns the source with the superuser's login, and without a slot.
func (c *credentials) AsSuperuser(source postgresql.Source) postgresql.Source {
	source.Slot = ""
	return withLogin(source, c.setup.Superuser, c.Passwords().superuser.inUse())
}

// ReplicationLogins returns the source once for each password that the replication role may have.
func (c *credentials) ReplicationLogins(source postgresql.Source) []postgresql.Source {
	p := c.Passwords().replication
	sources := []postgresql.Source{withLogin(source, c.setup.Replication, p.current)}
	if p.state != passwordAccepted {
		sources = append(sources, withLogin(source, c.setup.Replication, p.previous))
	}
	return sources
}

func withLogin(source postgresql.Source, login postgresql.Login, password string) postgresql.Source {
	source.Login = login
	source.Password = password
	return source
}

// Roles returns the roles with their current passwords.
func (c *credentials) Roles() execute.Roles {
	p, superuser, replication := c.Passwords(), c.setup.Superuser, c.setup.Replication
	return execute.Roles{
		Version: p.Version,
		Roles: postgresql.Roles{
			Superuser:           superuser.User,
			SuperuserPassword:   p.superuser.current,
			Replication:         replication.User,
			ReplicationPassword: p.replication.current,
			// The md5 method accepts SCRAM verifiers too.
			Scram: superuser.Method == postgresql.ScramSHA256 || replication.Method == postgresql.ScramSHA256,
		},
		InitDB: postgresql.InitDBOptions{
			Superuser: superuser.User,
			Password:  p.superuser.current,
			Scram:     superuser.Method == postgresql.ScramSHA256,
		},
	}
}

// run reads the passwords every sleepInterval until ctx ends. It changes only the WAL receiver's password file; a step
// gives the roles their new passwords.
func (c *credentials) run(ctx context.Context) {
	if c.read == nil {
		return
	}

	var previous [2]string
	for mono.Sleep(ctx, c.snapshots.Load().Cluster.Settings().SleepInterval.Duration) {
		next := c.Passwords()
		superuser, replication, err := c.read()
		if err == nil {
			// A file may be partly written, so only a value that was read twice counts.
			read := [2]string{superuser, replication}
			if read == previous {
				next.superuser = next.superuser.updated(superuser)
				next.replication = next.replication.updated(replication)
			}
			previous = read
		}
		err = errors.Join(err, c.adopt(c.checkAtUpstream(ctx, c.snapshots.Load(), next)))

		if err != nil {
			c.transitions.LogTransition("passwords", err.Error(), zap.ErrorLevel,
				"cannot reload the passwords, keeping the previous ones", zap.Error(err))
		} else {
			c.transitions.LogTransition("passwords", "", zap.InfoLevel, "passwords can be read again")
		}
	}
}

// checkAtUpstream tries the passwords that the server which the keeper's DB follows has not accepted yet.
func (c *credentials) checkAtUpstream(ctx context.Context, s snapshot.Snapshot, p passwordSet) passwordSet {
	ctx, cancel := s.Cluster.WithRequestTimeout(ctx)
	defer cancel()

	var asSuperuser, asReplication loginFunc
	switch db, sample := s.Cluster.DB(), s.Sample(); {
	case db == nil:
		return p
	case snapshot.FollowsMember(db):
		followed := conf.Followed(s.Cluster.Data, db)
		if followed == nil || followed.Status.ListenAddress == "" {
			return p
		}
		source := conf.LoginSource(db, followed)
		asSuperuser = func(password string) error {
			_, err := c.client.InspectPeer(ctx, withLogin(source, c.setup.Superuser, password))
			return err
		}
		asReplication = func(password string) error {
			return c.client.CheckReplicationLogin(ctx, withLogin(source, c.setup.Replication, password))
		}
	case conf.FollowsExternal(db):
		upstream, _ := conninfo.Parse(db.Spec.FollowConfig.StandbySettings.Conninfo()) // a malformed one names no file
		if usesKeepersFile := strings.HasSuffix(upstream["passfile"], "/"+conf.PassfileName); usesKeepersFile {
			asReplication = func(password string) error {
				upstream["password"] = password
				_, err := c.client.InspectUpstream(ctx, upstream.String())
				return err
			}
		}
	case sample == nil || !sample.Primary:
		return p // before its promotion, an elected standby may have to fetch WAL from another standby
	}

	p.superuser = p.superuser.checked(asSuperuser)
	p.replication = p.replication.checked(asReplication)
	return p
}

// adopt makes next the passwords of all connections.
func (c *credentials) adopt(next passwordSet) error {
	old := c.Passwords()
	superuserChanged := next.superuser.current != old.superuser.current
	replicationChanged := next.replication.current != old.replication.current
	if superuserChanged || replicationChanged {
		next.Version++
		c.client.SetPassword(next.superuser.current)
		defer c.changed.Notify()
	}

	c.mu.Lock()
	c.passwords = next
	c.mu.Unlock()
	err := c.writePassfile()

	if next.Version != old.Version {
		c.transitions.Logger.Info("passwords have changed",
			zap.Bool("superuser", superuserChanged), zap.Bool("replication", replicationChanged))
	}
	return err
}

// writePassfile writes the replication password to a file that only the keeper's user can read, unless the file is
// up to date.
func (c *credentials) writePassfile() error {
	line := conf.PassfileLine("*", "*", c.setup.Replication.User, c.Passwords().replication.inUse())
	if c.setup.Passfile() == "" || line == c.written {
		return nil
	}

	if err := c.files.Save(conf.PassfileName, []byte(line)); err != nil {
		// A full disk must not keep the keeper from managing a running PostgreSQL.
		if existing, loadErr := c.files.Load(conf.PassfileName); loadErr != nil || string(existing) != line {
			return fmt.Errorf("save %s: %w", conf.PassfileName, err)
		}
	}
	c.written = line
	return nil
}

// passwordSet is a snapshot of the passwords of stolon's roles.
type passwordSet struct {
	// Version counts the changes.
	Version int

	superuser, replication password
}

// password is a role's current password, and the previous one if it has changed.
//
// An operator changes the password files one keeper at a time, but PostgreSQL knows only one password per role: the
// one that the master's keeper has read last. So a keeper asks its upstream which one to use. A lost connection says
// nothing about that.
type password struct {
	current, previous string
	state             passwordState
}

// passwordState is what the upstream has answered since a password has changed.
type passwordState int

const (
	// passwordAccepted means that the upstream has accepted the current password, or that this has never changed. The
	// previous one is retired, and is sent to no other instance.
	passwordAccepted passwordState = iota
	// passwordUntried means that no upstream has accepted either password. The current one is used.
	passwordUntried
	// passwordEarly means that the upstream rejects the current password, and accepts the previous one, which is used.
	passwordEarly
)

// A loginFunc logs in at the upstream with a password.
type loginFunc func(password string) error

// inUse returns the password for connections to other instances.
func (p password) inUse() string {
	if p.state == passwordEarly {
		return p.previous
	}
	return p.current
}

// updated returns p with a new current password.
func (p password) updated(current string) password {
	if current == p.current {
		return p
	}
	return password{current: current, previous: p.inUse(), state: passwordUntried}
}

// checked returns p after an attempt to log in. login is nil if the role logs in nowhere at present.
func (p password) checked(login loginFunc) password {
	if p.state == passwordAccepted {
		return p
	}
	if login == nil {
		p.state = passwordUntried
		return p
	}

	switch err := login(p.current); {
	case err == nil:
		p.state = passwordAccepted
	case postgresql.LoginOf(err).Failure == cluster.LoginRejected && login(p.previous) == nil:
		p.state = passwordEarly
	}
	return p
}
