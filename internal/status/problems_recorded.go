package status

import (
	"net"
	"slices"
	"strconv"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// recordedProblems returns the problems that keepers have published, and those of the stored data.
// They hold whether or not the processes are alive.
func recordedProblems(b *builder) []event.Problem {
	in := b.Input
	return slices.Concat(
		keeperRefusals(in), duplicateKeepers(in), strayKeys(in), specProblems(in), diskProblems(b), keeperProblems(b))
}

func keeperRefusals(in Input) []event.Problem {
	var problems []event.Problem
	for _, uid := range cluster.SortedKeys(in.Keepers) {
		if refusal := in.Keepers[uid].Refuses; refusal != nil {
			problems = append(problems, event.KeeperRefuses.Problem(uid, refusal.Text).With(refusal.Remedy...))
		}
	}
	return problems
}

func duplicateKeepers(in Input) []event.Problem {
	var problems []event.Problem
	for _, uid := range cluster.SortedKeys(in.Duplicates) {
		d, report := in.Duplicates[uid], in.Keepers[uid].PostgresState
		hasMoved := report != nil && net.JoinHostPort(report.ListenAddress, report.Port) != d.Running
		if !hasMoved {
			problems = append(problems, event.DuplicateKeeper.Problem(uid, d.Running, d.Refused))
		}
	}
	return problems
}

func strayKeys(in Input) []event.Problem {
	var problems []event.Problem
	for _, key := range in.StrayKeys {
		problems = append(problems, event.StrayKey.Problem(strconv.Quote(key)))
	}
	return problems
}

func specProblems(in Input) []event.Problem {
	var problems []event.Problem
	spec := in.Data.Cluster.Spec
	for _, override := range spec.Overrides() {
		problems = append(problems, event.SpecProblem.Problem(override+`; set another value with "stolonctl update --patch"`))
	}
	// The primary of a standby cluster archives the same WAL. If nothing shows that the data ever had an archive, this is
	// a cluster without backups like any other, which "stolonctl doctor" reports.
	if s := spec.Settings(); s.ArchiveOff() != "" && s.Role == cluster.RoleMaster && s.RestoresFromArchive() {
		accept := setParameter(spec, "run without an archive", "archive_mode", "off")
		problems = append(problems, event.NewProblem(event.NotArchiving, s.ArchiveOff(), accept))
	}
	if dropped := in.Data.Clone().Cluster.RestoreExtensions(in.SpecExtensions); len(dropped) > 0 {
		why := "a program of 0.17 has removed " + commaList(dropped) +
			". It applies again once a sentinel of this version leads"
		problems = append(problems, event.SpecProblem.Problem(why))
	}
	return problems
}

// keeperProblems returns each problem that keepers have published once, with all keepers that have it.
func keeperProblems(b *builder) []event.Problem {
	var distinct []event.Problem
	keepersByText := map[string][]string{}
	for _, uid := range cluster.SortedKeys(b.Keepers) {
		for _, p := range b.Keepers[uid].Problems {
			if keepersByText[p.Text] == nil {
				distinct = append(distinct, p)
			}
			keepersByText[p.Text] = append(keepersByText[p.Text], uid)
		}
	}

	var problems []event.Problem
	for _, p := range distinct {
		uids := keepersByText[p.Text]
		keepers := plural(len(uids), "keeper ", "keepers ") + commaList(uids)
		p.Text = keepers + ": " + p.Text
		p.Severity = max(p.Severity, event.Warning)
		for _, uid := range uids {
			if k := b.report.Keeper(uid); p.Code == event.StepFails && k.isPostgresDown() {
				p = p.With(postgresDownRemedy(b, k)...)
			}
		}
		problems = append(problems, p)
	}
	return problems
}
