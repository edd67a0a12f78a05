package provision

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"stolon/internal/atomicfile"
	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
)

const (
	// resyncLabel is the label of the base backups from which keepers create standbys.
	resyncLabel = "stolon resync"
	// progressInterval is the minimum time between two progress reports.
	progressInterval = 5 * time.Second
)

// BaseBackup takes a base backup of the source into a sibling of the data directory. Only when the backup is complete
// is the old data set aside, and the backup installed as a standby's data. progress gets a line of pg_basebackup's
// output from time to time. The instance must be stopped.
func (p *Provisioner) BaseBackup(
	ctx context.Context, from postgresql.Source, meta postgresql.BackupMetadata, progress func(string),
) error {
	if err := p.tracker.RequireStopped("base backup"); err != nil {
		return err
	}
	if err := p.external.RemoveInterrupted(ctx); err != nil {
		return err
	}
	if err := p.runBaseBackup(ctx, from, progress); err != nil {
		return err
	}

	if err := p.external.SyncBackupPaths(); err != nil {
		return err
	}
	if err := sealStandby(p.layout.BackupDir(), meta.ID); err != nil {
		return err
	}

	if err := discardSavedWAL(ctx, p.layout); err != nil {
		return err
	}
	if _, err := p.SetAside(ctx, meta.AsideNote); err != nil {
		return err
	}
	return installBackup(p.layout)
}

// sealStandby makes the complete backup in dir a standby's data, and gives it an ID. The backup must be durable.
func sealStandby(dir, id string) error {
	// The backup gets standby.signal before its first start. Otherwise a snapshot of the disk that is taken now, and
	// restored later, would look like a primary's data.
	if err := fileutil.WriteDurably(filepath.Join(dir, layout.StandbySignal), ""); err != nil {
		return err
	}
	if err := datadir.ConfigOf(dir).RecreateInstanceFile(); err != nil {
		return err
	}
	// The ID is written last: it is the commit point.
	return fileutil.WriteDurably(filepath.Join(dir, layout.BackupIDFile), id)
}

func (p *Provisioner) runBaseBackup(ctx context.Context, from postgresql.Source, progress func(string)) error {
	backup := p.layout.BackupDir()
	c, err := commandFor(from, "pg_basebackup")
	if err != nil {
		return err
	}
	externalArgs, err := p.external.PrepareBackup(ctx, from.Tablespaces)
	if err != nil {
		return err
	}
	var fault cluster.SourceFault
	throttled := throttle(progress)
	c.Env = append(c.Env, "LC_ALL=C") // for parseSourceFault
	c.OnLine = func(line string) {
		parseSourceFault(&fault, line)
		if throttled != nil {
			throttled(line)
		}
	}
	c.Args = append([]string{
		"-v", "-P", "-Xs", "--no-password", "--checkpoint=fast", "-D", backup, "-d", conninfo(from, ""),
		"--label", resyncLabel,
	}, externalArgs...)
	if from.Slot != "" {
		c.Args = append(c.Args, "--slot", from.Slot)
	}
	if from.MaxRate > 0 {
		c.Args = append(c.Args, fmt.Sprintf("--max-rate=%dM", from.MaxRate))
	}

	if err := checkAuthMethod(ctx, from, p.client.CheckReplicationLogin); err != nil {
		return err
	}
	if err := p.programs.Run(ctx, c); err != nil {
		if fault.Checksum || fault.Error != "" {
			return &postgresql.SourceError{Fault: fault, Cause: err}
		}
		return err
	}

	complete, err := layout.IsComplete(backup)
	if err != nil {
		return err
	}
	if !complete {
		return fmt.Errorf("pg_basebackup left an incomplete data directory in %s", backup)
	}
	return nil
}

// The source's messages about its files are in basebackup.c. pg_basebackup prints them after their severity, which its
// own messages about the local files don't have.
var (
	wrongChecksum = regexp.MustCompile(`checksum verification failed in file "(?:\./)?([^"]+)"`)
	unusableFile  = regexp.MustCompile(`ERROR: +((?:could not (?:open|read|stat) (?:file|directory|symbolic link)|` +
		`file name too long|symbolic link target too long|invalid segment number).*)`)
)

// parseSourceFault adds to fault what a line of pg_basebackup's output says about the source's files. If the source's
// lc_messages is not English, only a wrong checksum is recognized, without its file.
func parseSourceFault(fault *cluster.SourceFault, line string) {
	if match := wrongChecksum.FindStringSubmatch(line); match != nil && fault.File == "" {
		fault.File = match[1]
	}
	if match := unusableFile.FindStringSubmatch(line); match != nil {
		fault.Error = match[1]
		fault.IOError = strings.Contains(fault.Error, "Input/output error")
	}
	if strings.HasSuffix(line, "checksum error occurred") { // BaseBackup in pg_basebackup.c
		fault.Checksum = true
	}
}

// FinishBaseBackup installs the base backup with this ID if BaseBackup was interrupted after it had set the old data
// aside, and reports whether that was the case. BaseBackup must not be repeated instead, because it begins by removing
// the complete backup, and the source may be gone by now.
func (p *Provisioner) FinishBaseBackup(id string) (bool, error) {
	if fileutil.Exists(p.dir.Path()) {
		return false, nil
	}
	found, err := os.ReadFile(filepath.Join(p.layout.BackupDir(), layout.BackupIDFile))
	if err != nil {
		return false, fileutil.IgnoreNotExist(err)
	}
	if string(found) != id {
		return false, nil // an incomplete backup has the ID file of its source
	}

	p.log.Info("installing the base backup that was complete when the keeper was interrupted")
	return true, installBackup(p.layout)
}

// installBackup renames the complete base backup to the data directory, which must not exist.
func installBackup(l layout.Layout) error {
	if err := os.Rename(l.BackupDir(), l.DataDir); err != nil {
		return err
	}
	if err := fileutil.RemoveFile(l.ExternalList()); err != nil {
		return err
	}
	return atomicfile.Sync(l.Parent())
}

// throttle returns a function that passes at most one line per progressInterval to progress, which
// may be nil.
func throttle(progress func(string)) func(string) {
	if progress == nil {
		return nil
	}
	var last time.Time
	return func(line string) {
		if time.Since(last) >= progressInterval {
			last = time.Now()
			progress(line)
		}
	}
}
