// Package statefile stores a keeper's state.State in its data directory. Start with Store.
package statefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// Files is a directory of small files. See atomicfile.Dir.
type Files interface {
	// Load returns the content of a file, or nil and no error if it doesn't exist.
	Load(name string) ([]byte, error)
	// Save replaces a file atomically. The new content is durable when it returns.
	Save(name string, data []byte) error
}

// file is a part of the state that is stored in a file of its own.
type file struct {
	name  string
	value any // points into a state.State
}

// filesOf returns the files of s in the order in which they are written. dbstate is written last: it is the commit
// point. keeperstate and dbstate are those of 0.17, which ignores the third.
func filesOf(s *state.State) []file {
	return []file{{"keeperstate", &s.Keeper}, {state.FileName, &localState{Format, s}}, {"dbstate", &s.DB}}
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

// Open reads the state, and writes nothing. A missing file stands for the zero value. The error is ErrNewerFormat if a
// later release has written the state.
func Open(files Files) (*Store, error) {
	s := &Store{files: files, writing: mono.NewMutex(), contents: map[string]string{}}
	for _, f := range filesOf(&s.state) {
		data, err := files.Load(f.name)
		if err == nil && data != nil {
			err = decode(data, f.value)
		}
		if err != nil {
			return nil, fmt.Errorf("read local state %s: %w", f.name, err)
		}
		s.contents[f.name] = string(store.Encode(f.value))
	}
	return s, nil
}

// decode decodes a file. Its error doesn't advise deleting or restoring a damaged one, because the lost records may
// forbid what the keeper would then do with the data.
func decode(data []byte, value any) error {
	err := json.Unmarshal(data, value)
	if err == nil || errors.Is(err, ErrNewerFormat) {
		return err
	}
	return fmt.Errorf("%w; the file is damaged: once another keeper is the master, move the data directory away, "+
		"and start this keeper with an empty one, into which it copies the master's data", err)
}

// State returns the current state. It never waits for the disk.
func (s *Store) State() state.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// Update changes the state, and durably replaces each file that differs before the change becomes visible. If that
// fails, it returns a *WriteError and the state is unchanged. The next Update then rewrites the files that may
// already have been replaced.
func (s *Store) Update(change state.Change) error {
	s.writing.Lock()
	defer s.writing.Unlock()

	next := s.State()
	change(&next)

	for _, f := range filesOf(&next) {
		text := string(store.Encode(f.value))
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
