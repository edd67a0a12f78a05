package doctor

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/report"
)

// volumes finds disks that will soon be full.
func volumes(f Facts) []Finding {
	var out []Finding
	for _, k := range f.living() {
		c := f.checkup(k.UID)
		if c == nil {
			continue
		}
		for _, v := range c.Volumes {
			share := float64(v.Free) / float64(max(v.Total, 1))
			fillsUp := v.FullIn != 0 && v.FullIn < 24*time.Hour
			if share >= 0.1 && !fillsUp {
				continue
			}
			severity, when := Warning, "when it is full"
			if share < 0.03 || fillsUp && v.FullIn < 2*time.Hour {
				severity = Critical
			}
			if fillsUp {
				when += ", in about " + report.Ago(v.FullIn) + " if it fills up as fast as in the last hour"
			}
			if slices.Contains(f.Keepers[k.UID].DegradedDisks, cluster.DegradedDisk{Path: v.Path, State: cluster.DiskFull}) {
				continue // present has reported it
			}
			out = append(out, find(severity, "disk-fills-up", fmt.Sprintf("Keeper %s has only %s of %s free at %s. PostgreSQL stops %s.", k.UID, report.Bytes(v.Free), report.Bytes(v.Total), v.Path, when),
				report.Step{Do: "see what uses the space, such as WAL that can't be archived or that a replication slot retains", Command: "du -xh --max-depth=2 " + v.Path})...)
		}
	}
	return out
}

// roomForCopies finds keepers without space for a copy of the master's data. They need it
// beside their old data, which stays until the copy is complete.
func roomForCopies(f Facts) []Finding {
	master := f.checkup(f.Report.Master)
	if master == nil || master.DataSize == 0 {
		return nil
	}
	var who []string
	for _, k := range f.living() {
		if c := f.checkup(k.UID); c != nil && len(c.Volumes) > 0 && c.Volumes[0].Free < uint64(master.DataSize) {
			who = append(who, fmt.Sprintf("%s (%s free)", k.UID, report.Bytes(c.Volumes[0].Free)))
		}
	}
	if len(who) == 0 {
		return nil
	}
	return find(Warning, "no-room-for-a-copy", fmt.Sprintf("These keepers have no space for a copy of the master's data (%s) beside their own: %s. If they need a copy after a failover, they can't rejoin.", report.Bytes(uint64(master.DataSize)), strings.Join(who, ", ")),
		report.Step{Do: "free space, or start them with --resync-without-aside, which deletes the old data first"})
}

// archiving reports that WAL is not archived, so that backups lack it.
func archiving(f Facts) []Finding {
	c := f.checkup(f.Report.Master)
	switch {
	case c == nil:
		return nil
	case c.NoArchiving:
		return find(Warning, "no-archive-command", "archive_mode is on, but archive_command is empty. The master keeps all its WAL until its disk is full.",
			report.Step{Do: "set archive_command in pgParameters, or archive_mode to off"})
	case c.ArchivingFails && c.Unarchived > 0:
		return find(Warning, "archiving-fails", fmt.Sprintf("archive_command fails on the master %s, and %d WAL files wait to be archived. They are missing from backups, and fill the disk.", f.Report.Master, c.Unarchived),
			f.Report.Locate(report.KeeperKind, f.Report.Master).ShowLog("find the cause in PostgreSQL's log"))
	}
	return nil
}

// idleSlots finds unused replication slots that retain WAL.
func idleSlots(f Facts) []Finding {
	var out []Finding
	for _, k := range f.living() {
		c := f.checkup(k.UID)
		if c == nil {
			continue
		}
		for _, s := range c.InactiveSlots {
			next := report.Step{Do: "drop the slot on that instance, if its client is gone for good", Command: "select pg_drop_replication_slot('" + strings.ReplaceAll(s.Name, "'", "''") + "')"}
			if db := f.Data.DBs[strings.TrimPrefix(s.Name, "stolon_")]; db != nil {
				next = report.Step{Do: "remove keeper " + db.Spec.KeeperUID + ", which uses the slot, if it is gone for good", Command: "stolonctl removekeeper " + db.Spec.KeeperUID}
			}
			out = append(out, find(Warning, "slot-holds-wal", fmt.Sprintf("Replication slot %s on keeper %s is unused, but retains %s of WAL. It can fill the disk.", s.Name, k.UID, report.Bytes(uint64(max(s.Retained, 0)))), next)...)
		}
	}
	return out
}

// unsafeSettings finds parameters with which a crash can destroy data.
func unsafeSettings(f Facts) []Finding {
	var out []Finding
	for _, s := range []struct{ name, then string }{
		{"fsync", "a crash of the machine can destroy data and lose acknowledged commits"},
		{"full_page_writes", "a crash of the machine can destroy data, and pg_rewind can't work"},
	} {
		if who := f.with(s.name, "off"); len(who) > 0 {
			out = append(out, find(Critical, "unsafe-parameter", fmt.Sprintf("%s is off (%s): %s.", s.name, strings.Join(who, ", "), s.then),
				report.Step{Do: "turn it on", Command: `stolonctl update --patch '{"pgParameters": {"` + s.name + `": null}}'`})...)
		}
	}
	return out
}

// standbySettings finds standbys with lower limits than the master, such as max_connections.
func standbySettings(f Facts) []Finding {
	var out []Finding
	for _, k := range f.living() {
		var less []string
		for _, name := range cluster.StandbyMinimums() {
			own, err := strconv.Atoi(f.setting(k.UID, name))
			masters, errMaster := strconv.Atoi(f.setting(f.Report.Master, name))
			if err == nil && errMaster == nil && own < masters {
				less = append(less, fmt.Sprintf("%s %d instead of %d", name, own, masters))
			}
		}
		if len(less) > 0 {
			out = append(out, find(Warning, "standby-has-lower-limits", fmt.Sprintf("Keeper %s has lower limits than the master: %s. It may stop replaying WAL, and as the master it would refuse clients.", k.UID, strings.Join(less, ", ")),
				k.Location.ShowLog("restart its PostgreSQL if the parameter waits for a restart; otherwise read its log"))...)
		}
	}
	return out
}

// pendingRestarts finds changed parameters that only take effect at the next restart.
func pendingRestarts(f Facts) []Finding {
	var who []string
	for _, k := range f.living() {
		if k.RestartPending {
			who = append(who, k.UID)
		}
	}
	if len(who) == 0 {
		return nil
	}
	return find(Note, "restart-pending", fmt.Sprintf("A changed parameter waits for a restart of PostgreSQL (%s). It will take effect at the next restart, such as after a crash.", strings.Join(who, ", ")),
		report.Step{Do: "let keepers restart PostgreSQL when a parameter requires it", Command: `stolonctl update --patch '{"automaticPgRestart": true}'`})
}

// rewind finds keepers on which pg_rewind can't work, although the specification wants it.
func rewind(f Facts) []Finding {
	if !f.settings().UsePgrewind {
		return nil
	}
	var who []string
	for _, uid := range f.with("wal_log_hints", "off") {
		if f.setting(uid, "data_checksums") == "off" {
			who = append(who, uid)
		}
	}
	if len(who) == 0 {
		return nil
	}
	return find(Warning, "rewind-impossible", fmt.Sprintf("usePgrewind is set, but pg_rewind can't work (%s), because the data has no checksums and wal_log_hints is off. After a failover all data may have to be copied.", strings.Join(who, ", ")),
		report.Step{Do: "restart PostgreSQL there, which turns wal_log_hints on"})
}

// checksums finds data without checksums.
func checksums(f Facts) []Finding {
	who := f.with("data_checksums", "off")
	if len(who) == 0 {
		return nil
	}
	return find(Note, "no-data-checksums", fmt.Sprintf("The data has no checksums (%s). Corruption by a disk goes unnoticed and gets into backups.", strings.Join(who, ", ")),
		report.Step{Do: "enable them for the next new cluster, such as at a major upgrade (newConfig.dataChecksums)"})
}

// passwords finds passwords that are stored as MD5. All supported versions have SCRAM.
func passwords(f Facts) []Finding {
	c := f.checkup(f.Report.Master)
	if c == nil || c.MD5Passwords == 0 && c.Settings["password_encryption"] != "md5" {
		return nil
	}
	text := "New passwords are stored as MD5, which is insecure. PostgreSQL will drop support for it."
	if n := c.MD5Passwords; n > 0 {
		text = fmt.Sprintf("The passwords of %d roles are stored as MD5, which is insecure. PostgreSQL will drop support for it.", n)
		if n == 1 {
			text = strings.Replace(text, "passwords of 1 roles are", "password of 1 role is", 1)
		}
	}
	steps := []report.Step{{Do: "set these passwords again. For stolon's own roles, start the keepers with --pg-su-auth-method and --pg-repl-auth-method scram-sha-256"}}
	if c.Settings["password_encryption"] == "md5" {
		steps = slices.Insert(steps, 0, report.Step{Do: "store new passwords as SCRAM", Command: `stolonctl update --patch '{"pgParameters": {"password_encryption": "scram-sha-256"}}'`})
	}
	return find(Note, "md5-passwords", text, steps...)
}
