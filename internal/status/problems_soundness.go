package status

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// soundness compares the keeper's machine with the master's.
func (b *builder) soundness(keeper string) cluster.Soundness {
	return soundnessOf(b.Data, b.Keepers, keeper)
}

func soundnessOf(cd *cluster.ClusterData, infos map[string]cluster.KeeperInfo, keeper string) cluster.Soundness {
	db, master := cd.DBOf(keeper), cd.Master()
	if db == nil || master == nil {
		return cluster.Soundness{}
	}
	return db.Soundness(master, infos)
}

// unsoundStandby reports that the keeper's machine can't serve what the master's serves. If the master runs and that
// keeper is its only possible successor, the remedy says how to move the master there nevertheless.
func unsoundStandby(b *builder, k Keeper) []event.Problem {
	problems := SoundnessProblems(b.Data, b.Keepers, k.UID)
	master, _ := b.status.masterKeeper()
	if len(problems) == 0 || b.status.Failover.LastResort != k.UID {
		return problems
	}

	move := event.ForceFailover(master.UID, k.UID, b.soundness(k.UID).Repair())
	switch {
	case b.status.StandbyCluster: // it has no commits to lose, and can't be repaired by itself
		move.Do = "make " + k.UID + " the master nevertheless, while the primary moves to a machine like it"
		move.LastResort = false
	case master.State == Running:
		move.Command, move.LastResort = "stolonctl switchover --force --to "+k.UID, false
	}
	problems[0] = problems[0].With(move)
	return problems
}

// SoundnessProblems returns the problem of a keeper whose standby is unsound, or none.
func SoundnessProblems(cd *cluster.ClusterData, infos map[string]cluster.KeeperInfo, keeper string) []event.Problem {
	soundness := soundnessOf(cd, infos, keeper)
	if len(soundness.Defects) == 0 {
		return nil
	}

	code := event.StandbyCannotServe
	switch soundness.Defects[0].Kind {
	case cluster.SubjectCollations:
		code = event.CollationMismatch
	case cluster.SubjectParameter:
		code = event.ParameterMismatch
	}
	return []event.Problem{code.Problem(keeper, soundness.String())}
}

// masterFailures returns what fails on the master's own machine, of these kinds.
func masterFailures(
	cd *cluster.ClusterData, infos map[string]cluster.KeeperInfo, kinds ...cluster.SubjectKind,
) []cluster.Finding {
	master := cd.Master()
	if master == nil {
		return nil
	}
	failures := master.Environment(infos[master.Spec.KeeperUID]).Failures()
	return slices.DeleteFunc(failures, func(f cluster.Finding) bool { return !slices.Contains(kinds, f.Kind) })
}

// unusableDatabases reports what the clients of a running master can't use. Its logins and its parameters have problems
// of their own.
func unusableDatabases(b *builder, master Keeper) (problems []event.Problem) {
	if master.State != Running {
		return nil
	}
	failures := masterFailures(b.Data, b.Keepers, cluster.SubjectDatabase, cluster.SubjectLibrary, cluster.SubjectLocale)
	for _, f := range masterFailures(b.Data, b.Keepers, cluster.SubjectExtension) {
		if b.worksAnywhere(f.Subject) {
			failures = append(failures, f)
		}
	}
	for _, f := range failures {
		problems = append(problems, event.MasterCannotServe.Problem(master.UID, f.String()).With(master.readLog()))
	}
	return problems
}

func (b *builder) worksAnywhere(subject cluster.Subject) bool {
	for _, db := range b.Data.DBs {
		if finding, _ := db.Environment(b.Keepers[db.Spec.KeeperUID]).Finding(subject); finding.Works {
			return true
		}
	}
	return false
}

// checkExtensions reports the extensions whose files the master lacks. "stolonctl status" does so only if another
// machine has them, because an extension may have been installed without files, as those of pg_tle are.
func checkExtensions(f Facts) []event.Problem {
	var names []string
	for _, failure := range masterFailures(f.Data, f.Keepers, cluster.SubjectExtension) {
		names = append(names, failure.Name)
	}
	if len(names) == 0 {
		return nil
	}
	return []event.Problem{event.ExtensionMissing.Problem(f.Status.Master, commaList(slices.Compact(names)))}
}
