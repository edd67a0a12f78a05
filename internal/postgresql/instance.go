// Package postgresql is the door to PostgreSQL: the only code that runs its
// programs, sends it SQL and writes into its data directory. It does what it is
// told and reports what it sees; it never decides a role.
//
// Start with Instance. types.go holds what goes in and comes out.
package postgresql

import (
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// Options is what an Instance needs.
type Options struct {
	DataDir string // PGDATA, absolute: <data-dir>/postgres
	// WALDir holds the WAL of data directories that are made from now on, in a
	// directory for each; "" is the data directory itself.
	WALDir string
	BinDir string // of the programs; "" looks in $PATH
	// SocketDir lists the directories with a socket for clients, separated by commas; "" for none.
	// The keeper's own socket is in a private directory beside DataDir (sockets.go).
	SocketDir string
	// ListenAddress is where PostgreSQL listens beside its sockets; "": unknown.
	ListenAddress     string
	Port              string
	Superuser         string
	SuperuserPassword string // "" with trust
	// RequestTimeout bounds each question to the running instance, and each look at its
	// files; 0 is 10 s.
	RequestTimeout time.Duration
	Log            *zap.Logger // nil: none
}

// Instance is one PostgreSQL instance, running or not. Its methods are those
// of keeper.Instance, described there. One goroutine calls it at a time, but
// for Sample, Exited and Stop, which may run beside any other call.
type Instance struct {
	o   Options
	log *zap.Logger

	sampleSession *session // Sample's own, so that nothing keeps it waiting
	session       *session // everybody else's

	lookSem chan struct{} // held while the files are looked at

	receivers receivers
	senders   senders
	records   records

	certificates certificates

	// startTimedOut is set while the last start had a socket in a shared directory and timed out, as
	// it does if the lock file there is a FIFO.
	startTimedOut atomic.Bool

	mu         sync.Mutex // never held across I/O or a wait
	postmaster *postmaster
	passwords  []string // of the superuser, to try one after the other
	major      int      // of the programs; 0 until asked
	minor      int
}

// New returns the instance of the data directory. It touches nothing.
func New(o Options) (*Instance, error) {
	switch {
	case !filepath.IsAbs(o.DataDir):
		return nil, errors.New("DataDir is not an absolute path")
	case o.Superuser == "":
		return nil, errors.New("Superuser is empty")
	}
	if o.RequestTimeout == 0 {
		o.RequestTimeout = 10 * time.Second
	}
	if o.Log == nil {
		o.Log = zap.NewNop()
	}
	i := &Instance{o: o, log: o.Log, lookSem: make(chan struct{}, 1), passwords: []string{o.SuperuserPassword}}
	for _, s := range []**session{&i.sampleSession, &i.session} {
		var err error
		if *s, err = i.localSession(); err != nil {
			return nil, err
		}
	}
	return i, nil
}

// SetPassword sets the password for new connections.
func (i *Instance) SetPassword(now, before string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.passwords = []string{now, before}
}

func (i *Instance) superuserPasswords() []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.passwords
}
