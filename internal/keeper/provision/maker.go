// Package provision gives a DB its data: it initialises new data, adopts existing data,
// restores a backup, or turns the data into that of a standby, by a copy if necessary. Data that may be the
// only copy of something is kept beside the new one (aside.go).
//
// Start with Maker. Which of these is right is decided in keeper/reconcile.
package provision

import (
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/observe"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/roles"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/timelines"
	"stolon/internal/log"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// Maker gives a DB its data. Only one goroutine may use it at a time.
type Maker struct {
	opts Options
	*log.Transitions
	asides *asides

	copies         copies
	copyNumber     int    // of the last one that this process began
	endUnknownFor  string // db for which the end of the data could not be found
	notStreamingAs string // db as which the data did not stream
	awaitedSlotFor string // db whose replication slot was last waited for
}

// Options is what a maker needs.
type Options struct {
	Transitions *log.Transitions
	Cluster     *clusterview.Reader
	Saved       *state.Saved
	Observer    *observe.Observer
	Passwords   *roles.Passwords
	Timelines   *timelines.List
	Instance    Instance
	Runner      Runner
	DataDir     string // absolute
	BootUUID    string // of this process
	// WithoutAside lets the old data go before a copy is made where there is no room for both.
	WithoutAside bool
}

// New returns a maker that has done nothing yet.
func New(o Options) *Maker {
	return &Maker{opts: o, Transitions: o.Transitions, asides: &asides{opts: o, Transitions: o.Transitions}}
}

// EndUnknown reports whether it could not be found out where the data ends that is to become
// the db's.
func (m *Maker) EndUnknown(dbUID string) bool { return m.endUnknownFor == dbUID }

// DidNotStream reports whether the data was tried as that db's, and did not stream.
func (m *Maker) DidNotStream(dbUID string) bool { return m.notStreamingAs == dbUID }

// RemoveOldData removes old data directories once the new copy streams, if nothing in them can
// be missing from the cluster's history (doc/protocol.md K9).
func (m *Maker) RemoveOldData(ctx context.Context, in reconcile.Input) error {
	return m.asides.removeUnneeded(ctx, in)
}

// Instance is an instance for who gives it its data. One goroutine calls it at a time.
type Instance interface {
	// Look reports what is there. It starts no program and sends no query.
	Look(ctx context.Context) (postgresql.Look, error)
	// InitDB makes a new data directory. There must be none.
	InitDB(ctx context.Context, o postgresql.InitDB) error
	// Restore has the shell command restore a backup into the data directory, and
	// removes what an interrupted attempt has left. progress is told lines worth logging.
	Restore(ctx context.Context, command string, progress func(string)) error
	// ServesWAL returns nil when the source lets its user log in for replication.
	ServesWAL(ctx context.Context, from postgresql.Source) error
	// BaseBackup copies the source's data into a directory beside the data
	// directory and, only once that is complete, sets the old one aside and
	// puts the copy in its place, each with its note. progress is told lines
	// worth logging.
	BaseBackup(ctx context.Context, from postgresql.Source, notes postgresql.Notes, progress func(string)) error
	// FinishCopy puts the complete copy with that note in its place if BaseBackup was
	// interrupted before it did. It reports whether there was one.
	FinishCopy(note string) (bool, error)
	// Space reports what a copy of the source needs, which is asked as a superuser.
	// It fails where no copy could take the place of the data directory. What an
	// interrupted copy has left is removed first.
	Space(ctx context.Context, from postgresql.Source) (postgresql.Space, error)
	// PrepareRewind finds out whether the stopped data directory can be rewound
	// (ErrCannotRewind), and has the source write a checkpoint.
	PrepareRewind(ctx context.Context, from postgresql.Source) error
	// Rewind makes the stopped data directory a past state of the source's.
	// progress is told lines as those of BaseBackup.
	Rewind(ctx context.Context, from postgresql.Source, progress func(string)) error
	// SetAside moves the data directory aside with a note of what it holds, beside
	// those that were set aside before, and returns its new name: "" when there
	// was nothing to keep.
	SetAside(ctx context.Context, note string) (name string, err error)
	// Asides lists the directories that were set aside, oldest first.
	Asides(ctx context.Context) ([]postgresql.Aside, error)
	// DropAside removes one directory that was set aside.
	DropAside(ctx context.Context, name string) error
	// Start writes the configuration and starts the postmaster; it returns once
	// that owns the data directory, which is before it takes connections. With
	// firstStart the settings that the data came with stay in force below c's.
	Start(ctx context.Context, c conf.Config, firstStart bool) error
	// Ready waits until the instance takes connections, or refuses the keeper's
	// login (postgresql.ErrNoLogin).
	Ready(ctx context.Context) error
	// Existing returns what the data came with that runs for the first time.
	Existing(ctx context.Context) (postgresql.Existing, error)
	// GiveBack undoes what a first start changed in the files of data that was not
	// adopted.
	GiveBack(ctx context.Context) error
	// SetRoles makes or updates the roles. It logs what it did in 0.17's words.
	SetRoles(ctx context.Context, r postgresql.Roles) error
}

// Runner runs the instance for a maker, and tells others how that goes.
type Runner interface {
	StartWithConfig(ctx context.Context, run reconcile.Run) error
	Stop(ctx context.Context) error
	// ForgetInstance drops what was known of an instance that was stopped, or was run
	// otherwise than by StartWithConfig.
	ForgetInstance()
	SetWaiting(what string)
	NoteProgress()
	NoteCopy(*cluster.BaseBackupProgress)
	NoteResync(Attempt)
	Refuse(why string)
}

// Attempt is an attempt to make the data here a standby's.
type Attempt struct {
	Way  reconcile.Way
	Done bool
	From string // keeper of the followed db
	Took time.Duration
	Size string // of the databases that were copied; "" if that isn't known
}

func (m *Maker) forgotten() error { m.opts.Runner.ForgetInstance(); return nil }

// Save changes what the local state says of the data directory, which is the present
// cluster's from then on.
func (m *Maker) Save(edit func(*state.State)) error {
	cd := m.opts.Cluster.View().Data
	err := m.opts.Saved.Update(func(s *state.State) {
		s.Origin = s.Origin.Under(cd)
		edit(s)
	})
	m.opts.Observer.LookSoon()
	return err
}
