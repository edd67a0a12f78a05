package status

import (
	"net"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// publishedByLeader returns the problems that the leading sentinel has published.
func publishedByLeader(b *builder) []event.Problem {
	var problems []event.Problem
	for _, p := range b.Sentinels[b.Leader].Problems {
		p.Severity = max(p.Severity, event.Warning)
		problems = append(problems, p)
	}
	return problems
}

// publishedByKeepers returns the problems that keepers have published. Problems with the same text become one finding
// that names all their keepers.
func publishedByKeepers(b *builder) []finding {
	var findings []finding
	for _, uid := range cluster.SortedKeys(b.Keepers) {
		for _, p := range b.Keepers[uid].Problems {
			if refusal := b.Keepers[uid].Refusal; refusal != nil && strings.HasSuffix(p.Text, refusal.Text) {
				continue // the step that has refused also fails with that text, which keeperRefusals lists
			}
			if i := slices.IndexFunc(findings, func(f finding) bool { return f.Text == p.Text }); i >= 0 {
				findings[i].keepers = append(findings[i].keepers, uid)
			} else {
				findings = append(findings, finding{Problem: p, keepers: []string{uid}})
			}
		}
	}

	for i := range findings {
		f := &findings[i]
		f.Problem = withClusterRemedy(b, f.Problem, f.keepers)
		f.Text = plural(len(f.keepers), "keeper ", "keepers ") + commaList(f.keepers) + ": " + f.Text
		f.Severity = max(f.Severity, event.Warning)
	}
	return findings
}

// withClusterRemedy adds to a problem of the keepers those actions that depend on the state of the whole cluster, which
// a keeper doesn't know.
func withClusterRemedy(b *builder, p event.Problem, keepers []string) event.Problem {
	switch p.Code {
	case event.StepFails:
		for _, uid := range keepers {
			switch k, fault := b.status.Keeper(uid), b.Keepers[uid].HostFault; {
			case fault == cluster.HostLacksTLS: // also in a resync
				return p.With(correctTLS())
			case k.isPostgresDown():
				p = p.With(postgresDownRemedy(b, k)...)
			case fault == cluster.HostLacksSpace:
				p = p.With(k.makeRoom())
			}
		}
	case event.NoLogin:
		master, ok := b.status.masterKeeper()
		if ok && b.situation == normal && b.serviceOf(master).Cause == cluster.LoginRejected {
			p = b.withMasterMove(p, master)
		}
	}
	return p
}

// keeperRefusals reports the keepers that refuse to apply the cluster data.
func keeperRefusals(b *builder) []event.Problem {
	var problems []event.Problem
	for _, uid := range cluster.SortedKeys(b.Keepers) {
		if refusal := b.Keepers[uid].Refusal; refusal != nil {
			problems = append(problems, event.KeeperRefuses.Problem(uid, refusal.Text).With(refusal.Remedy...))
		}
	}
	return problems
}

// blockedProcesses reports the processes that have published why they can't work.
func blockedProcesses(b *builder) []event.Problem {
	var problems []event.Problem
	for _, name := range cluster.SortedKeys(b.Blocked) {
		problems = append(problems, event.ProcessBlocked.Problem(strings.Replace(name, "/", " ", 1), b.Blocked[name]))
	}
	return problems
}

// duplicateKeepers reports that a second keeper was started with the UID of a running keeper. The record of that is
// ignored once the UID is in use at another address.
func duplicateKeepers(b *builder) []event.Problem {
	var problems []event.Problem
	for _, uid := range cluster.SortedKeys(b.Duplicates) {
		d, report := b.Duplicates[uid], b.Keepers[uid].PostgresState
		hasMoved := report != nil && net.JoinHostPort(report.ListenAddress, report.Port) != d.Running
		if !hasMoved {
			problems = append(problems, event.DuplicateKeeper.Problem(uid, d.Running, d.Refused))
		}
	}
	return problems
}

// strayKeys reports the keys in the sentinels' election that never expire.
func strayKeys(b *builder) []event.Problem {
	var problems []event.Problem
	for _, key := range b.StrayKeys {
		problems = append(problems, event.StrayKey.Problem(strconv.Quote(key)))
	}
	return problems
}

// specProblems reports the values of the cluster spec that are not in effect.
func specProblems(b *builder) []event.Problem {
	var problems []event.Problem
	spec := b.Data.Cluster.Spec
	for _, override := range spec.Overrides() {
		problems = append(problems, event.SpecProblem.Problem(override+`; set another value with "stolonctl update --patch"`))
	}
	// Disabled archiving is a problem only for a cluster that was restored from an archive; "stolonctl doctor" reports it
	// for other clusters. A standby cluster is exempt, because its primary archives the same WAL.
	if s := spec.Settings(); s.ArchiveOff() != "" && s.Role == cluster.RoleMaster && s.RestoresFromArchive() {
		accept := setParameter(spec, "run without an archive", "archive_mode", "off")
		problems = append(problems, event.NewProblem(event.NotArchiving, s.ArchiveOff(), accept))
	}
	// While the cluster initializes, the command may still come from its data.
	if spec.Settings().LacksArchiveCommand() && b.Data.Cluster.Status.Phase == cluster.Normal {
		const text = "WAL is not archived, because archive_command is empty. The master keeps it all until its disk is full."
		fix := event.Action{Do: "set archive_command in pgParameters, or archive_mode to off"}
		problems = append(problems, event.NewProblem(event.NotArchiving, text, fix))
	}
	if dropped := b.Data.Clone().Cluster.RestoreExtensions(b.SpecExtensions); len(dropped) > 0 {
		why := "a program of 0.17 has removed " + commaList(dropped) +
			". It applies again once a sentinel of this version leads"
		problems = append(problems, event.SpecProblem.Problem(why))
	}
	return problems
}
