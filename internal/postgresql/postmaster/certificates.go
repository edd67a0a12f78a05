package postmaster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/tlsfile"
)

// timestampGranularity is how far a file's timestamp may lag behind the clock.
const timestampGranularity = 20 * time.Millisecond

// certificateState is what ReloadCertificates remembers between calls. The times are those of the
// latest change to any TLS file.
type certificateState struct {
	seen   time.Time // at the previous call
	loaded time.Time // when the server last loaded the files

	// failure is the result of tlsFailure for the files as of checked, and for these TLS parameters.
	failure    string
	checked    time.Time
	parameters map[string]string
}

// err returns the failure as an error, or nil.
func (s *certificateState) err() error {
	if s.failure == "" {
		return nil
	}
	return errors.New("PostgreSQL would not start again with its TLS settings: " + s.failure)
}

// ReloadCertificates makes the running server reload its TLS files if they have changed, and reports whether it did.
// parameters are the settings of its configuration files. ReloadCertificates returns an error for as long as PostgreSQL
// can't use the current files and TLS parameters.
//
// A change of the files is acted on only when a second call finds no newer change: a certificate and its key are
// replaced one after the other, and PostgreSQL accepts only a matching pair. Changed parameters are checked at once.
func (p *Postmaster) ReloadCertificates(ctx context.Context, parameters map[string]string) (bool, error) {
	files := tlsfile.Server{DataDir: p.dir.Path(), Parameters: parameters}
	if !files.Enabled() {
		return false, nil
	}
	changed, err := lastChange(files)
	if err != nil {
		return false, err
	}

	state := &p.certificates
	isStable := changed.Equal(state.seen)
	state.seen = changed
	wanted := conf.TLSParameters(parameters)
	if !maps.Equal(wanted, state.parameters) || (isStable && !changed.Equal(state.checked)) {
		failure, err := p.tlsFailure(ctx, files)
		if err != nil {
			p.log.Debug("cannot check the TLS settings", zap.Error(err)) // as on a full disk; the next call tries again
		} else {
			state.checked, state.parameters = changed, wanted
		}
		state.failure = failure
	}
	if !isStable || changed.Equal(state.loaded) {
		return false, state.err()
	}

	outdated, err := p.client.ConfigLoadedBefore(ctx, changed.Add(timestampGranularity))
	if err != nil {
		return false, fmt.Errorf("check whether PostgreSQL has loaded its current certificates: %w", err)
	}
	if outdated {
		process, err := p.tracker.Running()
		if err != nil || process == nil {
			return false, err
		}
		if err := process.Signal(unix.SIGHUP); err != nil {
			return false, err
		}
	}

	state.loaded = changed
	return outdated, state.err()
}

// lastChange returns the latest change time of the files and of the links to them. It ignores missing
// files, which may be in the middle of being replaced.
func lastChange(files tlsfile.Server) (time.Time, error) {
	var last time.Time
	for _, path := range files.Paths() {
		for _, stat := range []func(string, *unix.Stat_t) error{unix.Lstat, unix.Stat} {
			var st unix.Stat_t
			if err := stat(path, &st); errors.Is(err, fs.ErrNotExist) {
				continue
			} else if err != nil {
				return time.Time{}, &fs.PathError{Op: "stat", Path: path, Err: err}
			}
			if changed := time.Unix(st.Ctim.Unix()); changed.After(last) {
				last = changed
			}
		}
	}
	return last, nil
}
