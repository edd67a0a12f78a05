package postgresql

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/conf"
)

// newDir is the copy that is being made. Beside it and the data directory there
// may be what was set aside (aside.go) and what is on its way out.
func (i *Instance) newDir() string { return i.o.DataDir + ".new" }

// scramNote is a file in data that was made with InitDB.Scram, and in its copies.
const scramNote = "stolon-scram"

// progressEvery is how often the progress of a base backup is told.
const progressEvery = 5 * time.Second

// InitDB makes a new data directory. There must be none.
func (i *Instance) InitDB(ctx context.Context, o InitDBOptions) error {
	if err := i.checkAbsent(); err != nil {
		return err
	}
	args := []string{"-D", i.o.DataDir, "-U", o.Superuser}
	if o.Password != "" {
		if strings.ContainsAny(o.Password, "\r\n") {
			return errors.New("the superuser's password contains a line break")
		}
		args = append(args, "--pwfile", secretPath)
	}
	if o.Scram {
		args = append(args, "--auth=scram-sha-256") // what it says of pg_hba.conf is replaced
	}
	if o.Config.Locale != "" {
		args = append(args, "--locale", o.Config.Locale)
	}
	if o.Config.Encoding != "" {
		args = append(args, "--encoding", o.Config.Encoding)
	}
	if o.Config.DataChecksums {
		args = append(args, "--data-checksums")
	}
	p := program{name: "initdb", args: args}
	if o.Password != "" {
		p.secret = o.Password + "\n"
	}
	if err := i.markIncomplete(); err != nil {
		return err
	}
	if err := i.runInitdb(ctx, p); err != nil {
		return errors.Join(err, i.remove(context.WithoutCancel(ctx), i.o.DataDir), i.markComplete())
	}
	// This data was never configured: there is nothing to keep (existing.go).
	err := linkToNothing(i.o.DataDir, autoConf)
	if o.Scram {
		err = errors.Join(err, atomicfile.Replace(i.o.DataDir, scramNote, ""))
	}
	return errors.Join(err, i.markComplete())
}

// runInitdb runs the program, with a directory for the WAL if that lies elsewhere.
func (i *Instance) runInitdb(ctx context.Context, p program) error {
	if i.o.WALDir == "" {
		return i.run(ctx, p)
	}
	dir, err := makeOwnDir(i.o.WALDir)
	if err != nil {
		return err
	}
	p.args = append(p.args, "--waldir", dir)
	if err := i.run(ctx, p); err != nil {
		return errors.Join(err, removeAll(context.WithoutCancel(ctx), dir))
	}
	return nil
}

// checkAbsent returns an error unless the data directory is missing or empty.
func (i *Instance) checkAbsent() error {
	entries, err := os.ReadDir(i.o.DataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if len(entries) > 0 {
		return fmt.Errorf("%s is not empty", i.o.DataDir)
	}
	return nil
}

// BaseBackup copies the source's data into a directory beside the data
// directory and, only once that is complete, sets the old one aside and puts
// the copy, which is a standby's from then on, in its place. progress is told lines worth
// logging.
func (i *Instance) BaseBackup(ctx context.Context, from Source, notes BackupMetadata, progress func(string)) error {
	if err := i.stopped("base backup"); err != nil {
		return err
	}
	if err := i.removeInterrupted(ctx); err != nil {
		return err
	}
	passfile, err := from.passfile()
	if err != nil {
		return err
	}
	args := []string{"-v", "-P", "-Xs", "--no-password", "--checkpoint=fast", "-D", i.newDir(), "-d", from.conninfo("")}
	args = append(args, "--label", resyncLabel)
	more, err := i.elsewhere(ctx, from)
	if err != nil {
		return err
	}
	args = append(args, more...)
	if from.Slot != "" {
		args = append(args, "--slot", from.Slot)
	}
	if err := i.authenticate(ctx, from, true); err != nil {
		return err
	}
	var told time.Time
	err = i.run(ctx, program{
		name:   "pg_basebackup",
		args:   args,
		secret: passfile,
		env:    from.environment(),
		line: func(line string) {
			if progress != nil && time.Since(told) >= progressEvery {
				told = time.Now()
				progress(line)
			}
		},
	})
	if err != nil {
		return err
	}
	complete, err := initialized(i.newDir())
	if err != nil {
		return err
	}
	if !complete {
		return fmt.Errorf("pg_basebackup made no complete data directory in %s", i.newDir())
	}
	// A snapshot of the disk may be taken before the first start, and restored later.
	if err := atomicfile.Replace(i.newDir(), standbySignal, ""); err != nil {
		return err
	}
	if err := atomicfile.SyncDir(i.newDir()); err != nil {
		return err
	}
	// The note comes last: a directory that has it is complete (FinishBaseBackup).
	if err := errors.Join(atomicfile.Replace(i.newDir(), copyNote, notes.ID), atomicfile.SyncDir(i.newDir())); err != nil {
		return err
	}
	if err := i.forgetWAL(ctx); err != nil {
		return err
	}
	if _, err := i.SetAside(ctx, notes.AsideNote); err != nil {
		return err
	}
	return i.placeCopy()
}

// placeCopy makes the complete copy the data directory. There must be none.
func (i *Instance) placeCopy() error {
	if err := os.Rename(i.newDir(), i.o.DataDir); err != nil {
		return err
	}
	return errors.Join(removeFile(i.madeFile()), atomicfile.SyncDir(filepath.Dir(i.o.DataDir)))
}

// FinishBaseBackup puts the complete copy with that note in its place if BaseBackup was
// interrupted after it had set the old data aside. The source may be gone by now, and the
// next copy would remove this one before it is made. It reports whether there was one.
func (i *Instance) FinishBaseBackup(note string) (bool, error) {
	if exists(i.o.DataDir) {
		return false, nil
	}
	found, err := os.ReadFile(filepath.Join(i.newDir(), copyNote))
	if errors.Is(err, fs.ErrNotExist) || err == nil && string(found) != note {
		return false, nil // a copy has the note of its source until it is complete
	}
	if err != nil {
		return false, err
	}
	i.log.Info("the copy was complete when the keeper was interrupted, putting it in its place")
	return true, i.placeCopy()
}

// copied is how pg_basebackup and pg_rewind tell their progress.
var copied = regexp.MustCompile(`^\s*(\d+)/\s*(\d+) kB`)

// CopyProgress returns how many bytes have been copied, and of how many, if the line is
// a progress report of pg_basebackup or pg_rewind.
func ParseProgress(line string) (done, total int64, ok bool) {
	m := copied.FindStringSubmatch(line)
	if m == nil {
		return 0, 0, false
	}
	done, doneErr := strconv.ParseInt(m[1], 10, 53)
	total, totalErr := strconv.ParseInt(m[2], 10, 53)
	return done << 10, total << 10, doneErr == nil && totalErr == nil
}

// remove removes a directory with all that is in it. It goes by another name
// from the first moment, so that what is left of it after an interruption is
// never taken for data. What it has elsewhere goes too.
func (i *Instance) remove(ctx context.Context, dir string) error {
	doomed := dir + removedSuffix
	if err := i.endRemoval(ctx, doomed); err != nil { // of an attempt that was interrupted
		return err
	}
	if err := os.Rename(dir, doomed); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return i.endRemoval(ctx, doomed)
}

const removedSuffix = ".removed"

func (i *Instance) endRemoval(ctx context.Context, doomed string) error {
	return errors.Join(i.removeLinked(ctx, doomed), removeAll(ctx, doomed))
}

// removeInterrupted removes what a copy and removals that were interrupted have
// left.
func (i *Instance) removeInterrupted(ctx context.Context) error {
	if err := errors.Join(i.remove(ctx, i.newDir()), i.forgetElsewhere(ctx)); err != nil {
		return err
	}
	entries, err := os.ReadDir(filepath.Dir(i.o.DataDir))
	if err != nil {
		return err
	}
	for _, e := range entries {
		name, doomed := strings.CutSuffix(e.Name(), removedSuffix)
		if doomed && (name == filepath.Base(i.o.DataDir) || i.asideNumber(name) > 0) {
			err = errors.Join(err, i.endRemoval(ctx, i.beside(e.Name())))
		}
	}
	return err
}

// removeAll is os.RemoveAll that stops when ctx ends.
func removeAll(ctx context.Context, dir string) error {
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if e.IsDir() {
			return nil
		}
		return os.Remove(path)
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove %s: %w", dir, err)
	}
	return os.RemoveAll(dir)
}

func (i *Instance) stopped(what string) error {
	p, err := i.runningPostmaster()
	if err != nil {
		return err
	}
	if p != nil {
		return fmt.Errorf("%s: postmaster %d runs", what, p.pid)
	}
	return nil
}

// conninfo returns how PostgreSQL's programs connect to the source. A connection to a
// host that has vanished ends within half a minute.
func (s Source) conninfo(database string) string {
	values := s.TLS.Settings()
	maps.Copy(values, map[string]string{
		"application_name":    s.ApplicationName,
		"channel_binding":     conf.ChannelBinding(s.Method, s.TLS),
		"connect_timeout":     "10",
		"dbname":              database,
		"host":                s.Host,
		"keepalives_count":    "3",
		"keepalives_idle":     "10",
		"keepalives_interval": "5",
		"options":             "-c synchronous_commit=local",
		"port":                s.Port,
		"user":                s.User,
	})
	return conf.Conninfo(values)
}

// passfile returns the password file for the source. It is never empty: without one the
// programs would use the operator's.
func (s Source) passfile() (string, error) {
	if strings.ContainsAny(s.Password, "\r\n") {
		return "", fmt.Errorf("the password of %s contains a line break", s.User)
	}
	if s.Password == "" {
		return "# no password\n", nil
	}
	return conf.PassfileLine(s.Host, s.Port, s.User, s.Password), nil
}

// environment returns the variables for a program that connects to the source. require_auth is
// among them because a libpq before 16 ignores the variable, but rejects the keyword.
func (s Source) environment() []string {
	return []string{"PGPASSFILE=" + secretPath, "PGREQUIREAUTH=" + conf.RequireAuth(s.Method)}
}
