package assess

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql/conf"
)

var (
	// publicValue matches parameter values that are not secrets, unless they are an extension's: booleans, and
	// numbers with an optional unit.
	publicValue = regexp.MustCompile(`^(-?[0-9.]+ ?[a-zA-Z]{0,3}|on|off)$`)
	// hbaSecret matches an option in pg_hba.conf that must be redacted, such as ldapbindpasswd or radiussecrets.
	hbaSecret = regexp.MustCompile(`(?i)(\w*(?:passwd|secrets?))=("[^"]*"|\S+)`)
)

// RejectedSettings describes each setting in the DB's spec that is not in effect because PostgreSQL has rejected it.
func RejectedSettings(in reconcile.Input) []event.Problem {
	db, good, rejected := in.DB(), in.State.LastGood, in.State.Rejected
	if db == nil {
		return nil
	}

	var found []event.Problem
	add := func(setting, text string) {
		p := event.NewProblem(event.RefusedSetting, text)
		p.Setting = setting
		found = append(found, p)
	}

	desired := conf.DesiredParameters(db, in.Stored.DB.InitParametersOf(db.UID))
	for _, name := range cluster.SortedKeys(db.Spec.PGParameters) {
		if reason, isRejected := rejected.Parameter(name, db.Spec.PGParameters[name]); isRejected {
			fallback := describeFallback(name, desired, good)
			add("pgParameters."+name, fmt.Sprintf("pgParameters: PostgreSQL refuses %s: %s; %s", name, reason, fallback))
		} else if slices.Contains(in.Observed.InvalidExtensionParameters, strings.ToLower(name)) {
			add("pgParameters."+name, fmt.Sprintf("pgParameters: PostgreSQL refuses %s: its extension rejects the value; "+
				"the previous one stays in use until the next start, and then the default", name))
		}
	}

	if reverted := good.Reverted(db); len(reverted) > 0 {
		add("", fmt.Sprintf("pgParameters: PostgreSQL did not start with the change of %s (see its log), "+
			`so it runs with the previous values; correct it with "stolonctl update", or restart this keeper to retry`,
			strings.Join(cluster.SortedKeys(reverted), ", ")))
	}

	if line, reason := in.State.IdentErrors.FirstInvalid(db.Spec.PGIdent); reason != "" {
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
		if in.State.RunningHBA != nil {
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
