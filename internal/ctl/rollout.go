package ctl

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// Only PostgreSQL can check pgParameters, pgHBA and pgIdent, and it does so when the keepers apply them. So a command
// writes the spec, waits for the keepers' reports, and takes the change back if a value of it was rejected.

const (
	// rolloutTimeout is how long a command waits for all keepers' reports, and firstReportTimeout how long for the first
	// one. The keepers normally need a fraction of a second.
	rolloutTimeout     = 3 * time.Second
	firstReportTimeout = 10 * time.Second
	// rolloutPollInterval is how often the command reads the keepers' reports meanwhile.
	rolloutPollInterval = 50 * time.Millisecond
)

// A specChange is a change of the spec that has been written.
type specChange struct {
	clusterUID    string
	before, after *cluster.Spec
	// wasAutomatic is cluster.ClusterStatus.AutomaticMinimum before the change.
	wasAutomatic bool
}

func (c specChange) isEmpty() bool { return len(c.before.Settings().Changes(c.after.Settings())) == 0 }

// concernsPostgres reports whether the change has values that only PostgreSQL can check.
func (c specChange) concernsPostgres() bool {
	before, after := c.before.Settings(), c.after.Settings()
	uids := slices.Concat([]string{""}, cluster.SortedKeys(before.Keepers), cluster.SortedKeys(after.Keepers))
	return slices.ContainsFunc(uids, func(uid string) bool {
		return !hasPostgresConfig(before.ForKeeper(uid), after.ForKeeper(uid).PGParameters, after.PGHBA, after.PGIdent)
	})
}

// hasPostgresConfig reports whether settings has exactly these pgParameters, pgHBA and pgIdent.
func hasPostgresConfig(settings cluster.Settings, parameters map[string]string, hba, ident []string) bool {
	sameIdent := (settings.PGIdent == nil) == (ident == nil) && slices.Equal(settings.PGIdent, ident)
	return maps.Equal(settings.PGParameters, parameters) && slices.Equal(settings.PGHBA, hba) && sameIdent
}

// strictRolloutTimeout is how long --strict waits. It exceeds failInterval, after which a keeper that has just failed
// is no longer waited for.
func strictRolloutTimeout(settings cluster.Settings) time.Duration {
	return max(time.Minute, 3*settings.FailInterval.Duration)
}

// checkRollout waits for the keepers' reports and prints them. If PostgreSQL rejects a value that the change has set,
// it restores the previous spec and fails. With strict, it also fails for other values, and without reports.
func checkRollout(e *env, c specChange, strict bool) error {
	settings := c.after.Settings()
	r := awaitRollout(e, c, strict)
	for _, problem := range r.problems {
		e.warnf("%s", cluster.Printable(problem))
	}
	if len(r.rejected) > 0 {
		return restoreSpec(e, c, r.rejected)
	}
	if len(r.needsRestart) > 0 && !settings.AutomaticPgRestart {
		e.notef("PostgreSQL must be restarted on %s to apply this; run \"stolonctl restart --pending\"\n",
			strings.Join(r.needsRestart, ", "))
	}

	outcome := "the cluster spec has changed"
	if c.isEmpty() {
		outcome = "the cluster spec already had these settings"
	}
	switch {
	case strict && len(r.problems) > 0:
		return fmt.Errorf(`%s, but PostgreSQL rejects a value in it; correct that with "stolonctl update --patch"`, outcome)
	case strict && !r.isComplete(strict):
		return &exitError{code: exitUnknown, err: fmt.Errorf("%s, but the keepers have not reported within %s whether "+
			`PostgreSQL accepts the values; see "stolonctl status", and repeat the command`,
			outcome, strictRolloutTimeout(settings))}
	}
	return nil
}

var errSpecHasChanged = errors.New("another user has changed the cluster spec since")

// restoreSpec takes the change back, and returns the command's error. rejected names the settings that are at fault.
func restoreSpec(e *env, c specChange, rejected []string) error {
	cause := "PostgreSQL rejects the new value of " + cluster.Printable(strings.Join(rejected, ", "))
	err := e.updateData(func(cd *cluster.ClusterData) (cluster.HistoryEntry, error) {
		if cd.Cluster.UID != c.clusterUID || len(c.after.Diff(cd.Cluster.Spec)) > 0 {
			return cluster.HistoryEntry{}, errSpecHasChanged
		}
		cd.Cluster.Spec = c.before
		cd.Cluster.Status.AutomaticMinimum = cd.Cluster.Status.AutomaticMinimum || c.wasAutomatic
		cd.Cluster.ChangeTime = e.Now()
		entry := specChangeEntry(c.after.Settings(), c.before.Settings())
		entry.Why = "restored, because " + cause + ": " + entry.Why
		return entry, cluster.ValidateUpdate(c.after, c.before) // a promotion can't be taken back
	})
	if err != nil {
		return fmt.Errorf(`%s, and the previous spec can't be restored: %w; correct it with "stolonctl update --patch"`,
			cause, err)
	}

	awaitRollout(e, specChange{before: c.before, after: c.before}, false)
	return fmt.Errorf("%s, so the previous spec was restored, and none of these changes is in force", cause)
}

// awaitRollout returns the keepers' reports once they are complete or reject the change, or else after a timeout.
func awaitRollout(e *env, c specChange, strict bool) rollout {
	start, timeout := time.Now(), firstReportTimeout
	if strict {
		timeout = strictRolloutTimeout(c.after.Settings())
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	r := rollout{pending: true}
	for range pollWithBackoff(ctx, rolloutPollInterval, time.Second) {
		st, err := e.store.State(ctx)
		if err != nil || st.Data == nil {
			continue
		}
		r = rolloutOf(st, c)
		mayGetReports := strict || time.Since(start) < rolloutTimeout || (r.applied == 0 && len(st.Sentinels) > 0)
		if r.isComplete(strict) || len(r.rejected) > 0 || !mayGetReports {
			break
		}
	}
	return r
}

// rollout is what the keepers have reported about a specChange.
type rollout struct {
	applied      int      // the number of keepers that have applied the new settings
	pending      bool     // some keepers have not applied them yet
	problems     []string // about all values of the new spec that PostgreSQL has rejected
	rejected     []string // the settings among those that the change has set
	hasObjection bool     // a keeper reports a problem with some setting, whoever has set it
	needsRestart []string // keepers whose PostgreSQL must be restarted, in that order
}

func (r rollout) isComplete(strict bool) bool { return !r.pending && (r.applied > 0 || !strict) }

func rolloutOf(st *store.State, c specChange) rollout {
	r := rollout{needsRestart: plan.Restarts(st.View, plan.RestartRequest{Pending: true}).Keepers()}
	for _, uid := range cluster.SortedKeys(st.Keepers) {
		info, db := st.Keepers[uid], st.Data.DBOf(uid)
		if db == nil || !db.Status.Healthy || !info.Protocol.IsExtended() {
			continue // the keeper has no DB, is down, or runs 0.17, which doesn't report rejected settings
		}
		if report := info.ReportAbout(db); report == nil || report.Generation != db.Generation {
			r.pending = true
			continue
		}

		// The keeper may still have the previous spec, or already that of another user.
		before, after := c.before.Settings().ForKeeper(uid), c.after.Settings().ForKeeper(uid)
		applied := cluster.Settings{PGParameters: db.Spec.PGParameters, PGHBA: db.Spec.PGHBA, PGIdent: db.Spec.PGIdent}
		hasNewSpec := hasPostgresConfig(after, applied.PGParameters, applied.PGHBA, applied.PGIdent)
		if hasNewSpec {
			r.applied++
		} else {
			r.pending = true
		}

		for _, p := range info.Problems {
			r.hasObjection = r.hasObjection || p.Setting != ""
			isOfChange := !sameValue(p.Setting, before, after) && sameValue(p.Setting, applied, after)
			if isOfChange || (p.Code == event.RefusedSetting && hasNewSpec) {
				r.problems = appendOnce(r.problems, p.String())
			}
			if isOfChange {
				r.rejected = appendOnce(r.rejected, p.Setting)
			}
		}
	}
	return r
}

// sameValue reports whether a and b agree on the Setting of an event.Problem. They do if that is "".
func sameValue(setting string, a, b cluster.Settings) bool {
	if setting == conf.TLSSetting {
		return conf.SameTLS(a.PGParameters, b.PGParameters)
	}
	switch field, name, _ := strings.Cut(setting, "."); field {
	case "pgHBA":
		return slices.Equal(a.PGHBA, b.PGHBA)
	case "pgIdent":
		return slices.Equal(a.PGIdent, b.PGIdent)
	case "pgParameters":
		valueA, inA := a.PGParameters[name]
		valueB, inB := b.PGParameters[name]
		return valueA == valueB && inA == inB
	}
	return true
}

func appendOnce(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}
