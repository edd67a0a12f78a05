package status

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// A disk is reported if its free fraction is below these thresholds.
const (
	warningFreeFraction  = 0.1
	criticalFreeFraction = 0.03
)

// checkDiskSpace finds disks that are nearly full. It omits those that the status already lists as full.
func checkDiskSpace(f Facts) []event.Problem {
	var problems []event.Problem
	for _, k := range f.Status.presentKeepers() {
		for _, v := range f.checkup(k.UID).Volumes {
			free := float64(v.Free) / float64(max(v.Total, 1))
			isFull := func(d cluster.DegradedDisk) bool { return d.Path == v.Path && d.State == cluster.DiskFull }
			reported := slices.ContainsFunc(f.Keepers[k.UID].DegradedDisks, isFull)
			if reported || free >= warningFreeFraction {
				continue
			}

			p := event.DiskFillsUp.Problem(k.UID, FormatBytes(v.Free), FormatBytes(v.Total), v.Path)
			if free < criticalFreeFraction {
				p.Severity = event.Critical
			}
			problems = append(problems, p.With(freeSpace(f.checkup(k.UID), v.Path)...))
		}
	}
	return problems
}

// checkArchiving reports that the master doesn't archive its WAL, unless the cluster spec turns archive_mode off.
func checkArchiving(f Facts) []event.Problem {
	settings := f.settings()
	chosen := cluster.IsOff(settings.PGParameters["archive_mode"])
	if f.checkup(f.Status.Master).Settings["archive_mode"] == "off" && !chosen && settings.Role == cluster.RoleMaster {
		return []event.Problem{event.NoArchive.Problem()}
	}
	return nil
}

// checkSlotLimit reports that the master's replication slots may retain any amount of WAL, unless the cluster spec
// explicitly sets max_slot_wal_keep_size to -1.
func checkSlotLimit(f Facts) []event.Problem {
	hasSlots := len(f.Data.DBs) > 1 || len(f.Data.Cluster.Spec.AdditionalMasterReplicationSlots) > 0
	chosen := f.settings().PGParameters["max_slot_wal_keep_size"] == "-1"
	if hasSlots && !chosen && f.checkup(f.Status.Master).Settings["max_slot_wal_keep_size"] == "-1" {
		const limit = "limit it to what the disk can spare; a standby that falls further behind is rebuilt"
		size := suggestSlotLimit(cluster.WALVolume(f.checkup(f.Status.Master).Volumes))
		remedy := setParameter(f.Data.Cluster.Spec, limit, "max_slot_wal_keep_size", size)
		return []event.Problem{event.UnlimitedSlots.Problem().With(remedy)}
	}
	return nil
}

// suggestSlotLimit returns a max_slot_wal_keep_size that leaves half of the free space, and is at most 10 GB. disk is
// zero if it is unknown.
func suggestSlotLimit(disk cluster.Volume) string {
	const highest = 10 << 30
	if disk.Total == 0 || disk.Free/2 >= highest {
		return "10GB"
	}
	return fmt.Sprintf("%dMB", max(disk.Free/2, cluster.DefaultSegmentSize)>>20)
}

// checkInactiveSlots finds unused replication slots that retain WAL, but don't threaten the disk yet.
func checkInactiveSlots(f Facts) []event.Problem {
	var problems []event.Problem
	for _, k := range f.Status.presentKeepers() {
		for _, slot := range f.checkup(k.UID).RetainingSlots {
			if !threatensDisk(f.Data, f.Status, slot) {
				_, remedy := explainSlot(f.Data, f.Status, k, slot)
				p := event.SlotHoldsWAL.Problem(slot.Name, k.UID, FormatBytes(slot.Retained))
				problems = append(problems, p.With(remedy...))
			}
		}
	}
	return problems
}

// checkAsides lists the data directories that keepers have set aside.
func checkAsides(f Facts) []event.Problem {
	var problems []event.Problem
	for _, k := range f.Status.presentKeepers() {
		for _, aside := range f.checkup(k.UID).Asides {
			details := FormatBytes(aside.Size)
			if aside.Timeline != 0 {
				details += fmt.Sprintf(", with WAL up to at least %s on timeline %d", aside.Position, aside.Timeline)
			}
			remove := k.onHost("remove it, but not the targets of its links pg_wal and pg_tblspc,")
			remove.Command, remove.LastResort = "rm -r "+shellWord(aside.Path), true
			problems = append(problems, event.OldDataKept.Problem(k.UID, aside.Path, details).With(remove))
		}
	}
	return problems
}

var unsafeParameters = []struct{ name, consequence string }{
	{"fsync", "a crash of the machine can destroy data and lose acknowledged commits"},
	{"full_page_writes", "a crash of the machine can destroy data, and pg_rewind can't work"},
}

// checkUnsafeParameters finds settings with which a crash can destroy data.
func checkUnsafeParameters(f Facts) []event.Problem {
	var problems []event.Problem
	for _, p := range unsafeParameters {
		if keepers := f.keepersWithOff(p.name); len(keepers) > 0 {
			problem := event.UnsafeParameter.Problem(p.name, commaList(keepers), p.consequence)
			problems = append(problems, problem.With(setParameter(f.Data.Cluster.Spec, "turn it on", p.name, "on")))
		}
	}
	return problems
}

// checkAsyncCommits finds subscriptions, roles and databases that are exempt from synchronous replication.
func checkAsyncCommits(f Facts) []event.Problem {
	if !f.settings().Synchronous() {
		return nil
	}
	var problems []event.Problem
	for _, c := range f.checkup(f.Status.Master).AsyncCommits {
		remedy := event.Action{Do: "make them wait, with SQL in that database", Command: printableSQL(c.Remedy)}
		problems = append(problems, event.AsyncCommits.Problem(c.Object).With(remedy))
	}
	return problems
}

// checkRemoteApply finds subscriptions, roles and databases that set synchronous_commit to remote_apply although
// pgParameters doesn't. Their commits wait for a standby's replay, but the keepers protect the replay from blocking
// queries only if pgParameters has that setting (protocol.md K21).
func checkRemoteApply(f Facts) []event.Problem {
	settings := f.settings()
	if !settings.Synchronous() || usesRemoteApply(settings) {
		return nil
	}

	forAll := patchSpec("set it for the whole cluster", `{"pgParameters": {"synchronous_commit": "remote_apply"}}`)
	var problems []event.Problem
	for _, c := range f.checkup(f.Status.Master).RemoteApply {
		remove := event.Action{Do: "remove the setting instead, with SQL in that database", Command: printableSQL(c.Remedy)}
		problems = append(problems, event.PartialRemoteApply.Problem(c.Object).With(forAll, remove))
	}
	return problems
}

func usesRemoteApply(settings cluster.Settings) bool {
	return strings.EqualFold(settings.PGParameters["synchronous_commit"], "remote_apply")
}

// checkReplicasAreListed finds the standbys of the read-only port that remote_apply doesn't cover.
func checkReplicasAreListed(f Facts) []event.Problem {
	settings := f.settings()
	hasPort := slices.ContainsFunc(f.Status.Proxies, func(p Proxy) bool { return p.Replicas != nil })
	if !hasPort || !settings.Synchronous() || !usesRemoteApply(settings) {
		return nil
	}
	unlisted := f.keepersWhere(func(k Keeper) bool {
		return k.Role == Standby && k.Sync != SyncStandby && k.Sync != Awaited && k.Settings.ServesReaders()
	})
	if len(unlisted) == 0 {
		return nil
	}

	exclusions := map[string]cluster.KeeperSettings{}
	for _, uid := range unlisted {
		exclusions[uid] = cluster.KeeperSettings{ServesReplicaPort: new(false)}
	}
	exclude, _ := json.Marshal(map[string]any{"keepers": exclusions}) // it has only strings and booleans
	standbys := len(f.keepersWhere(func(k Keeper) bool { return k.Role == Standby }))
	return []event.Problem{event.UnlistedReplica.Problem(commaList(unlisted)).With(
		patchSpec("wait for every standby that can be synchronous", fmt.Sprintf(`{"maxSynchronousStandbys": %d}`, standbys)),
		patchSpec("keep the port away from the others", string(exclude)),
	)}
}

// checkReadOnlyDatabases finds databases in which clients can't write by default.
func checkReadOnlyDatabases(f Facts) []event.Problem {
	return problemOfAll(event.ReadOnlyDatabase, f.checkup(f.Status.Master).ReadOnlyDatabases)
}

// checkStandbyLimits finds standbys with a lower limit than the master, such as max_connections.
func checkStandbyLimits(f Facts) []event.Problem {
	var problems []event.Problem
	master := f.checkup(f.Status.Master).Settings
	for _, k := range f.Status.presentKeepers() {
		standby := f.checkup(k.UID).Settings
		var lower []string
		for _, name := range cluster.StandbyMinimums() {
			if isLower(standby[name], master[name]) {
				lower = append(lower, fmt.Sprintf("%s %s instead of %s", name, standby[name], master[name]))
			}
		}
		if len(lower) > 0 {
			action := k.onHost("restart its PostgreSQL if the parameter waits for a restart; otherwise read its log")
			problems = append(problems, event.StandbyHasLowerLimits.Problem(k.UID, commaList(lower)).With(action))
		}
	}
	return problems
}

// isLower reports whether a and b are integers, and a is less than b.
func isLower(a, b string) bool {
	x, errA := strconv.Atoi(a)
	y, errB := strconv.Atoi(b)
	return errA == nil && errB == nil && x < y
}

// checkPendingRestarts finds changed parameters that take effect at the next restart.
func checkPendingRestarts(f Facts) []event.Problem {
	keepers := f.keepersWhere(func(k Keeper) bool { return k.RestartPending })
	if len(keepers) == 0 {
		return nil
	}

	p := event.RestartPending.Problem(commaList(keepers))
	switch st := f.Status; {
	case st.Paused != nil || !st.Keeper(st.Master).IsServing():
	case !f.RestartInPlace:
		p = p.With(event.Action{Do: "restart them, one after the other", Command: "stolonctl restart --pending"})
	default:
		p = p.With(event.Action{
			Do: "restart them, the master without a switchover", Command: "stolonctl restart --pending --in-place",
		})
	}
	return []event.Problem{p}
}

// hintLogging says whether an instance writes changes of hint bits to the WAL, which pg_rewind requires.
type hintLogging int

const (
	hintsUnknown hintLogging = iota // the keeper has published no checkup with these settings
	hintsLogged
	hintsNotLogged
)

func hintLoggingOf(c cluster.Checkup) hintLogging {
	hints, checksums := c.Settings["wal_log_hints"], c.Settings["data_checksums"]
	switch {
	case hints == "on" || checksums == "on":
		return hintsLogged
	case hints == "off" && checksums == "off":
		return hintsNotLogged
	}
	return hintsUnknown
}

// checkRewind finds keepers that would need a base backup after a crash as the master. pg_rewind also needs
// full_page_writes, but that parameter has a finding of its own.
func checkRewind(f Facts) []event.Problem {
	if !f.settings().UsePgrewind {
		return []event.Problem{event.RewindOff.Problem()}
	}
	logsNoHints := func(k Keeper) bool { return hintLoggingOf(f.checkup(k.UID)) == hintsNotLogged }
	return problemOfAll(event.RewindImpossible, f.keepersWhere(logsNoHints))
}

// checkChecksums finds data without checksums.
func checkChecksums(f Facts) []event.Problem {
	return problemOfAll(event.NoDataChecksums, f.keepersWithOff("data_checksums"))
}

// checkPasswords finds passwords that are stored as MD5, although all supported versions of PostgreSQL have SCRAM.
func checkPasswords(f Facts) []event.Problem {
	c := f.checkup(f.Status.Master)
	md5IsDefault := c.Settings["password_encryption"] == "md5"

	var subject string
	switch {
	case c.MD5Passwords == 1:
		subject = "The password of 1 role is"
	case c.MD5Passwords > 1:
		subject = fmt.Sprintf("The passwords of %d roles are", c.MD5Passwords)
	case md5IsDefault:
		subject = "New passwords are"
	default:
		return nil
	}

	p := event.MD5Passwords.Problem(subject)
	if md5IsDefault {
		p = p.With(setParameter(f.Data.Cluster.Spec, "store new passwords as SCRAM", "password_encryption", "scram-sha-256"))
	}
	return []event.Problem{p}
}
