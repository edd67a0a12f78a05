package doctor

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/report"
)

// criticalCodes are the problems because of which clients, or the next failover, wait, or a restore fails.
var criticalCodes = []report.Code{
	report.ArchiveGap,
	report.MasterGone, report.PostgresDown, report.WritesWait, report.MasterUnreached, report.NoSentinel, report.NoWrites, report.ClusterDataWrong,
	report.DiskHangs, report.DiskFails, report.DiskFull, "no-eligible-masters",
}

// present returns the problems that "stolonctl status" shows too.
func present(f Facts) []Finding {
	var out []Finding
	for _, p := range f.Report.Problems {
		severity := Warning
		if slices.Contains(criticalCodes, p.Code) || p.Code == report.NoProxy && len(f.Proxies) > 0 {
			severity = Critical
		}
		out = append(out, Finding{severity, p})
	}
	return out
}

// isMasterGone reports whether the master's keeper no longer reports. Then the report says what
// will happen, not what would.
func (f Facts) isMasterGone() bool {
	return slices.ContainsFunc(f.Report.Keepers, func(k report.Keeper) bool { return k.UID == f.Report.Master && k.Gone() })
}

// successor reports that no keeper could take over from the master.
func successor(f Facts) []Finding {
	if f.Report.Paused != nil {
		return nil // present has reported the pause, and how to end it
	}
	if f.Report.Master == "" || f.Report.Failover.Successor != "" || f.Report.Failover.Why == "" {
		return nil
	}
	if f.isMasterGone() {
		return find(Critical, "no-successor", f.Report.Failover.Text)
	}
	return find(Critical, "no-successor", fmt.Sprintf("If the master %s died now, no keeper would take over: %s.", f.Report.Master, strings.TrimSuffix(f.Report.Failover.Why, ".")),
		report.Step{Do: "add a keeper on another machine; it can take over once it streams from the master"})
}

// synchronousStandbys reports that writes would wait if one more standby failed.
func synchronousStandbys(f Facts) []Finding {
	set := f.settings()
	if !set.Synchronous() || f.Report.Master == "" || f.isMasterGone() || set.MinSynchronousStandbys == 0 {
		return nil
	}
	able := 0
	for _, k := range f.living() {
		if k.Sync == report.SyncStandby || k.Sync == report.Awaited || k.Sync == report.Potential {
			able++
		}
	}
	if able == 0 || able > int(set.MinSynchronousStandbys) {
		return nil // without any, writes wait already, and present has reported that
	}
	return find(Warning, "no-spare-synchronous-standby", fmt.Sprintf("If one more standby failed, every write would wait (minSynchronousStandbys: %d, available standbys: %d).", set.MinSynchronousStandbys, able),
		report.Step{Do: "add a keeper on another machine"},
		report.Step{Do: "accept writes without a standby, at the risk of losing commits", Command: `stolonctl update --patch '{"minSynchronousStandbys": 0}'`})
}

// muchWAL is how much WAL, in bytes, a failover may lose before that is a warning.
const muchWAL = 16 << 20

// losses reports that a failover would lose commits.
func losses(f Facts) []Finding {
	next := f.Report.Failover
	if next.Successor == "" || next.Synchronous || f.isMasterGone() || f.settings().Role != cluster.RoleMaster {
		return nil
	}
	if next.LossBytes >= muchWAL {
		return find(Warning, "standbys-lag", fmt.Sprintf("If the master died now, %s of WAL would be lost, because %s is that far behind.", report.Bytes(next.LossBytes), next.Successor),
			report.Step{Do: "check the network between them, and the standby's disk"})
	}
	return find(Note, "asynchronous", "Replication is asynchronous. A failover loses the commits that the new master has not received.",
		report.Step{Do: "make commits wait for a standby, if you have three or more keepers", Command: `stolonctl update --patch '{"synchronousReplication": true}'`})
}
