package report

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

var (
	// publicValue matches parameter values that are not secrets, unless they are an extension's: booleans, and
	// numbers with an optional unit.
	publicValue = regexp.MustCompile(`^(-?[0-9.]+ ?[a-zA-Z]{0,3}|on|off)$`)
	// hbaSecret matches an option in pg_hba.conf that must be redacted, such as ldapbindpasswd or radiussecrets.
	hbaSecret = regexp.MustCompile(`(?i)(\w*(?:passwd|secrets?))=("[^"]*"|\S+)`)
)

// stepFailure returns the last failure of a step, or the zero value unless that concerns the keeper's current DB.
func (r *Reporter) stepFailure(s snapshot.Snapshot) StepFailure {
	if failure, db := r.StepFailure.Get(), s.Cluster.DB(); db != nil && failure.DB == db.UID {
		return failure
	}
	return StepFailure{}
}

// problems returns the problems of the keeper's DB.
func (r *Reporter) problems(s snapshot.Snapshot) []event.Problem {
	if s.Cluster.DB() == nil {
		return nil
	}

	var found []event.Problem
	add := func(code event.Code, text string) { found = append(found, event.NewProblem(code, text)) }

	if failure := r.stepFailure(s); failure.Problem != "" && failure.Source.DB == "" {
		add(event.StepFails, failure.Problem)
	}
	for _, failure := range []string{r.SlotError.Get(), s.State.Maintenance.PasswordError} {
		if failure != "" && s.Sample() != nil {
			add(event.StepFails, failure)
		}
	}

	switch login := s.Instance.Login(); {
	case login.Failure == cluster.LoginNoSocket:
		found = append(found, event.NoSocket.Problem())
	case login.Failure != cluster.LoginRejected: // "stolonctl status" derives the problem from the login
	case s.Sample() == nil:
		add(event.NoLogin, postgresql.ErrLoginRejected.Error()+" as superuser: "+login.Error+
			". It needs a database postgres or template1 that it may connect to")
	default:
		add(event.NoLogin, "PostgreSQL refuses new connections of the keeper as superuser: "+login.Error+
			". After its next start the keeper can't control PostgreSQL")
	}
	if rejection := r.upstreamLogin.Get().member; rejection != "" {
		add(event.NoReplication, "the master refuses new connections of the replication role, "+
			"so a standby that has to connect again receives no WAL: "+rejection)
	}
	if sample := s.Sample(); sample != nil && sample.SendersExhausted {
		add(event.NoWALSender, fmt.Sprintf("all %d WAL senders (max_wal_senders) are in use, "+
			"so no further standby or backup can connect", len(sample.Standbys)))
	}
	if r.opts.CatalogLocked() {
		found = append(found, event.CatalogLocked.Problem())
	}
	if s.Instance.LoginsBlocked {
		add(event.LoginsBlocked, event.LoginsBlocked.Text())
	}

	if certificateError := s.State.Maintenance.CertificateError; certificateError != "" {
		p := event.NewProblem(event.BadCertificates, certificateError)
		p.Setting = conf.TLSSetting
		found = append(found, p)
	}
	return append(found, rejectedSettings(s)...)
}

// rejectedSettings describes each setting in the DB's spec that is not in effect because PostgreSQL has rejected it.
func rejectedSettings(s snapshot.Snapshot) []event.Problem {
	db, good, rejected := s.Cluster.DB(), s.State.LastGood, s.State.Rejected
	if db == nil {
		return nil
	}

	var found []event.Problem
	add := func(setting, text string) {
		p := event.NewProblem(event.RefusedSetting, text)
		p.Setting = setting
		found = append(found, p)
	}

	desired := conf.DesiredParameters(db, s.Stored.DB.InitParametersOf(db.UID))
	for _, name := range cluster.SortedKeys(db.Spec.PGParameters) {
		if reason, isRejected := rejected.Parameter(name, db.Spec.PGParameters[name]); isRejected {
			fallback := describeFallback(name, desired, good)
			add("pgParameters."+name, fmt.Sprintf("pgParameters: PostgreSQL refuses %s: %s; %s", name, reason, fallback))
		} else if slices.Contains(s.Instance.InvalidExtensionParameters, strings.ToLower(name)) {
			add("pgParameters."+name, fmt.Sprintf("pgParameters: PostgreSQL refuses %s: its extension rejects the value; "+
				"the previous one stays in use until the next start, and then the default", name))
		}
	}

	if reverted := good.Reverted(db); len(reverted) > 0 {
		add("", fmt.Sprintf("pgParameters: PostgreSQL did not start with the change of %s (see its log), "+
			`so it runs with the previous values; correct it with "stolonctl update", or restart this keeper to retry`,
			strings.Join(cluster.SortedKeys(reverted), ", ")))
	}

	if line, reason := s.State.IdentErrors.FirstInvalid(db.Spec.PGIdent); reason != "" {
		add("pgIdent", `pgIdent: PostgreSQL refuses "`+line+`": `+reason+"; that line is left out")
	}

	switch lines := db.Spec.PGHBA; {
	case !rejected.IsHBA(lines):
	case rejected.OwnHBALine != "":
		add("", `pg_hba.conf: PostgreSQL refuses the keeper's own line "`+rejected.OwnHBALine+`": `+
			rejected.HBAReason+"; pgHBA is not applied. Correct the keepers' roles, methods or addresses, "+
			"and restart this keeper")
	default:
		line := hbaSecret.ReplaceAllString(strings.TrimSpace(lines[min(rejected.HBAIndex, len(lines)-1)]), "$1=...")
		fallback := "only the lines before it are in effect"
		if s.State.RunningHBA != nil {
			fallback = "the previous pgHBA stays in effect until the next start, and then only the lines before it"
		}
		add("pgHBA", `pgHBA: PostgreSQL refuses "`+line+`": `+rejected.HBAReason+"; "+fallback)
	}
	return found
}

// describeFallback says what PostgreSQL gets instead of a rejected value of the parameter.
func describeFallback(name string, desired map[string]string, good conf.LastGood) string {
	switch value, exists := good.Replacement(name); {
	case conf.HasNoFallback(name, desired):
		return `a running instance keeps its previous value, but none starts until you correct it with "stolonctl update"`
	case conf.HasSafestValue(name):
		return "its safest value is used instead: " + value
	case !exists:
		return "it is left out, as if it were not set"
	case !publicValue.MatchString(value) || strings.Contains(name, "."):
		return "its last accepted value stays in use"
	default:
		return "its last accepted value stays in use: " + value
	}
}
