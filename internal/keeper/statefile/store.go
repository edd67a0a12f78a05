// Package statefile stores a keeper's state.State in files next to PostgreSQL's data directory. Start with Store.
package statefile

import (
	"encoding/json"
	"fmt"
	"sync"

	"stolon/internal/keeper/state"
	"stolon/internal/mono"
)

// rolloutsFile replaces the files that legacy.go reads.
const rolloutsFile = "configstate"

// file is a part of the state that is stored in a file of its own.
type file struct {
	name  string
	value any // points into a state.State
}

// filesOf returns the files of s in the order in which they are written. dbstate is written last: it is the commit
// point. The names and formats of dbstate and keeperstate are those of 0.17.
func filesOf(s *state.State) []file {
	return []file{
		{"keeperstate", &s.Keeper},
		{"identitystate", &s.Identity},
		{"promotionstate", &s.Promotion},
		{"followedstate", &s.Followed},
		{"doorstate", &s.UserAccess},
		{"rejoinstate", &s.Rejoin},
		{"restorestate", &s.Restored},
		{"originstate", &s.Origin},
		{rolloutsFile, &s.LastGood},
		{"reachedstate", &s.Reached},
		{"slotstate", &s.MasterSlots},
		{"externalstate", &s.ExternalArchive},
		{"masterstate", &s.MasterPosition},
		{"dbstate", &s.DB},
	}
}

// load decodes the file, and reports whether it exists.
func (f file) load(files Files) error {
	data, err := files.Load(f.name)
	if err == nil && data != nil {
		err = json.Unmarshal(data, f.value)
	}
	if err != nil {
		return fmt.Errorf("read local state %s: %w", f.name, err)
	}
	return nil
}

func (f file) encode() string {
	data, err := json.Marshal(f.value)
	if err != nil {
		panic("statefile: encode " + f.name + ": " + err.Error())
	}
	return string(data)
}

// Store holds the state as it is on disk. It is safe for concurrent use.
type Store struct {
	files Files

	// writing is held during an update. A stalled disk can block it indefinitely.
	writing mono.Mutex
	// contents holds what each file is known to contain. It is guarded by writing.
	contents map[string]string

	mu    sync.Mutex
	state state.State
}

// Open reads the state. A missing file stands for the zero value.
func Open(files Files) (*Store, error) {
	s := &Store{files: files, writing: mono.NewMutex(), contents: map[string]string{}}
	for _, f := range filesOf(&s.state) {
		if err := f.load(files); err != nil {
			return nil, err
		}
		s.contents[f.name] = f.encode()
	}
	return s, nil
}

// State returns the current state. It never waits for the disk.
func (s *Store) State() state.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// Update edits the state, and durably replaces each file that differs before the change becomes visible. If that
// fails, it returns a *WriteError and the state is unchanged. The next Update then rewrites the files that may
// already have been replaced.
func (s *Store) Update(edit func(*state.State)) error {
	s.writing.Lock()
	defer s.writing.Unlock()

	next := s.State()
	edit(&next)

	for _, f := range filesOf(&next) {
		text := f.encode()
		if text == s.contents[f.name] {
			continue
		}
		delete(s.contents, f.name) // unknown if the write fails
		if err := s.files.Save(f.name, []byte(text)); err != nil {
			return &WriteError{File: f.name, Err: err}
		}
		s.contents[f.name] = text
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.state = next
	return nil
}

// WriteError reports that a state file could not be written, for example because the disk is full.
type WriteError struct {
	File string
	Err  error
}

// Error implements the error interface.
func (e *WriteError) Error() string { return "save local state " + e.File + ": " + e.Err.Error() }

// Unwrap returns the cause.
func (e *WriteError) Unwrap() error { return e.Err }
