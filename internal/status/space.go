package status

import (
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// A shortage is a file system that has less free space than a rejoin needs there.
type shortage struct {
	volume cluster.Volume
	needed uint64
}

func (s shortage) String() string {
	return fmt.Sprintf("%s needed at %s, %s free", FormatBytes(s.needed), s.volume.Path, FormatBytes(s.volume.Free))
}

// rejoinSpace compares the free space of the keepers with what they need to become standbys again. It finds no shortage
// where it lacks a measurement.
type rejoinSpace struct {
	keepers  map[string]cluster.KeeperInfo
	master   string // the keeper's UID
	settings cluster.Settings
}

func (r rejoinSpace) checkup(keeper string) cluster.Checkup {
	return valueOrZero(r.keepers[keeper].Checkup)
}

// forBaseBackup returns the keeper's first file system on which a copy of the master's data doesn't fit beside the old
// data, or nil. The keeper keeps that data at least until the copy is complete (protocol.md K9).
func (r rejoinSpace) forBaseBackup(keeper string) *shortage {
	own, master := r.checkup(keeper), r.checkup(r.master)
	if own.ResyncWithoutAside || len(own.Volumes) == 0 {
		return nil
	}

	remaining := uint64(max(master.DataSize, 0))
	for _, volume := range own.Volumes[1:] {
		var needed uint64
		for _, oid := range volume.Tablespaces {
			needed += master.TablespaceSizes[oid]
		}
		if volume.Free < needed {
			return &shortage{volume, needed}
		}
		remaining -= min(needed, remaining)
	}
	if dataVolume := own.Volumes[0]; dataVolume.Free < remaining {
		return &shortage{dataVolume, remaining}
	}
	return nil
}

// forRewind returns the keeper's WAL volume if pg_rewind may fill it, or nil. pg_rewind copies the pg_wal of its source
// before it removes any file (file_action_t in pg_rewind/filemap.h), and any other keeper may be that source.
func (r rejoinSpace) forRewind(keeper string) *shortage {
	volume := cluster.WALVolume(r.checkup(keeper).Volumes)
	if volume.Total == 0 || !r.canRewind(keeper) {
		return nil
	}

	var needed uint64
	for source := range r.keepers {
		if source != keeper {
			needed = max(needed, r.checkup(source).WALSize)
		}
	}
	if volume.Free < needed {
		return &shortage{volume, needed}
	}
	return nil
}

// canRewind reports whether the keeper's instance is known to have the settings that pg_rewind requires.
func (r rejoinSpace) canRewind(keeper string) bool {
	checkup := r.checkup(keeper)
	return hintLoggingOf(checkup) == hintsLogged && checkup.Settings["full_page_writes"] != "off" && r.hasPrimary()
}

// hasPrimary is false for a standby cluster, whose master writes no WAL of its own, and is never rewound.
func (r rejoinSpace) hasPrimary() bool { return r.settings.Role == cluster.RoleMaster }

// describeMasterShortage says for which copy the master's keeper would lack space after a crash, or returns "".
func (r rejoinSpace) describeMasterShortage() string {
	backup, rewind := r.forBaseBackup(r.master), r.forRewind(r.master)
	switch {
	case !r.hasPrimary():
		return ""
	case rewind != nil:
		return fmt.Sprintf("pg_rewind (%s)", rewind)
	case backup == nil:
		return ""
	case !r.settings.UsePgrewind:
		return fmt.Sprintf("the base backup that a crash can cost without usePgrewind (%s)", backup)
	case !r.canRewind(r.master):
		return fmt.Sprintf("the base backup that a crash costs while pg_rewind can't work (%s)", backup)
	}
	return ""
}

// checkRejoinSpace finds keepers without space for pg_rewind, or for a base backup beside their old data.
func checkRejoinSpace(f Facts) []event.Problem {
	space := rejoinSpace{keepers: f.Keepers, master: f.Status.Master, settings: f.settings()}
	crashCostsBackup := space.hasPrimary() && !space.settings.UsePgrewind

	var afterCrash, forBackup, forRewind []string
	for _, k := range f.Status.presentKeepers() {
		mayBeMaster := k.UID == f.Status.Master || k.Priority > 0
		switch s := space.forBaseBackup(k.UID); {
		case s == nil:
		case crashCostsBackup && mayBeMaster:
			afterCrash = append(afterCrash, fmt.Sprintf("%s (%s)", k.UID, s))
		default:
			forBackup = append(forBackup, fmt.Sprintf("%s (%s)", k.UID, s))
		}
		if s := space.forRewind(k.UID); s != nil && mayBeMaster {
			forRewind = append(forRewind, fmt.Sprintf("%s (%s)", k.UID, s))
		}
	}

	problems := problemOfAll(event.LowSpaceAfterCrash, afterCrash)
	problems = append(problems, problemOfAll(event.LowSpaceForBaseBackup, forBackup)...)
	return append(problems, problemOfAll(event.LowSpaceForRewind, forRewind)...)
}

// describeRejoinRisk says that a crash of the master may stop writes until an operator makes room, or returns "".
func (b *builder) describeRejoinRisk() string {
	// One of the standbys becomes the master.
	writesWait := b.settings.Synchronous() && b.status.possibleSyncStandbys() <= int(b.settings.MinSynchronousStandbys)
	space := rejoinSpace{keepers: b.Keepers, master: b.status.Master, settings: b.settings}
	lacking := space.describeMasterShortage()
	if !writesWait || lacking == "" {
		return ""
	}
	return fmt.Sprintf("Writes would then wait until %s is a standby again, and it has no space for %s.",
		b.status.Master, lacking)
}

// possibleSyncStandbys counts the present standbys that are synchronous or may become so.
func (st Status) possibleSyncStandbys() int {
	count := 0
	for _, k := range st.presentKeepers() {
		if k.Sync != "" && k.Sync != Async {
			count++
		}
	}
	return count
}
