package keeper

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// refusesStart asks PostgreSQL, before a step that starts it, whether it takes
// the user's parameters, and remembers those that it doesn't. It reports true
// when there are any: the step is decided again then, with the values that it accepted
// before. So no start fails for a parameter that a reload could have shown.
// A reload doesn't show it of a parameter that already waits for a restart: that goes on to
// wait, whatever its new value is. So PostgreSQL is asked before such a reload too.
func (c *converger) refusesStart(ctx context.Context, seen reconcile.Observed, step reconcile.Step) bool {
	starts, ok := step.(interface{ ToRun() reconcile.Run })
	_, reloads := step.(reconcile.Reload)
	if !ok || seen.Running && !(reloads && seen.PendingRestart) {
		return false
	}
	asked := c.askedFor(starts.ToRun())
	if c.isAccepted(asked) {
		return false
	}
	refused, err := c.opts.Postmaster.ValidateParameters(ctx, asked)
	if err != nil {
		if ctx.Err() == nil {
			c.LogTransition("check", err.Error(), zap.WarnLevel, "cannot check the parameters, using all of them", zap.Error(err))
		}
		return false
	}
	if seen.Running && len(refused) == 0 {
		return false // the instance itself knows more, see refusesReload
	}
	return c.rememberRefused(asked, refused)
}

// refusesReload asks the instance, which has just been given its configuration, whether
// it takes the user's parameters. It reports true when it doesn't: the step is decided
// again then, with the values that it accepted before.
func (c *converger) refusesReload(ctx context.Context, run reconcile.Run) (bool, error) {
	asked := c.askedFor(run)
	if c.isAccepted(asked) {
		return false, nil
	}
	said, err := c.opts.Client.ConfigFileErrors(ctx)
	if err != nil {
		return false, err
	}
	refused := map[string]conf.Refusal{}
	for name, value := range asked {
		for other, why := range said {
			if strings.EqualFold(name, other) {
				refused[name] = conf.Refusal{Value: value, Reason: why}
			}
		}
	}
	if !c.rememberRefused(asked, refused) {
		return false, nil
	}
	if a := c.applied.config; a != nil {
		// That is what the file says now, so it will be written again. Which list of
		// synchronous standbys is in force is as unknown as before.
		config := *a
		config.Parameters = maps.Clone(run.Config.Parameters)
		delete(config.Parameters, syncNames)
		if names, ok := a.Parameters[syncNames]; ok {
			config.Parameters[syncNames] = names
		}
		c.applied.config = &config
	}
	return true, nil
}

// askedFor returns what the configuration has of the parameters that users set; nil
// without one.
func (c *converger) askedFor(run reconcile.Run) map[string]string {
	if run.Config.Parameters == nil {
		return nil
	}
	asked := map[string]string{}
	for _, of := range []map[string]string{c.snapshot().local.DB.InitPGParameters, run.DB.Spec.PGParameters} {
		for name := range of {
			if value, used := run.Config.Parameters[name]; used {
				asked[name] = value
			}
		}
	}
	return asked
}

// isAccepted reports whether PostgreSQL need not be asked about the parameters. A keeper
// that was started again asks once more: it may have another version of PostgreSQL.
func (c *converger) isAccepted(asked map[string]string) bool {
	return asked == nil || c.applied.parametersChecked && maps.Equal(asked, c.snapshot().local.Accepted)
}

// rememberRefused remembers what PostgreSQL said of the parameters that it was asked
// for, and reports whether it refuses any.
func (c *converger) rememberRefused(asked map[string]string, refused map[string]conf.Refusal) bool {
	accepted := asked
	if len(refused) > 0 {
		// It may not have looked at the others yet. And it may refuse now what an earlier
		// version of it accepted.
		accepted = maps.Clone(c.snapshot().local.Accepted)
		maps.DeleteFunc(accepted, func(name, value string) bool { r, ok := refused[name]; return ok && r.Value == value })
	}
	if err := c.saved.Update(func(s *state.State) { s.Accepted = accepted }); err != nil {
		c.LogTransition("accepted", err.Error(), zap.WarnLevel, "cannot save local state", zap.Error(err))
	}
	if len(refused) == 0 {
		c.applied.parametersChecked = true
		return false
	}
	c.updateShared(func(s *shared) {
		all := maps.Clone(s.refused.Parameters)
		if all == nil {
			all = map[string]conf.Refusal{}
		}
		maps.Copy(all, refused)
		s.refused.Parameters = all
	})
	return true
}

// refusesHBA asks the instance, which has just been given its configuration, whether it
// takes the user's lines in pg_hba.conf. It reports true when it doesn't: the instance
// goes on by the lines that it had, and the step is decided again, with those in the file
// too.
func (c *converger) refusesHBA(ctx context.Context, run reconcile.Run) bool {
	asked := run.DB.Spec.PGHBA
	if asked == nil || c.snapshot().local.HBA.Are(asked) || !reconcile.EndsWith(run.Config.HBA, asked) {
		return false
	}
	n, why, err := c.opts.Client.HBAFileError(ctx)
	if err != nil {
		c.log.Debug("cannot check pg_hba.conf", zap.Error(err))
		return false
	}
	if n == 0 {
		taken := reconcile.HBALines{Known: true, Lines: asked}
		if err := c.saved.Update(func(s *state.State) { s.HBA = taken }); err != nil {
			c.LogTransition("hba", err.Error(), zap.WarnLevel, "cannot save local state", zap.Error(err))
		}
		return false
	}
	at := max(n-1-(len(run.Config.HBA)-len(asked)), 0)
	c.updateShared(func(s *shared) { s.refused.HBA = &reconcile.HBAFileError{Lines: asked, At: at, Reason: why} })
	if a := c.applied.config; a != nil {
		// That is what the file says now, so it will be written again.
		config := *a
		config.HBA = run.Config.HBA
		c.applied.config = &config
	}
	return true
}

// insteadOf tells what PostgreSQL gets in place of a refused value of the parameter.
func (s shared) insteadOf(name string) string {
	accepted, ok := s.local.Accepted[name]
	switch {
	case !ok:
		return "it is left out, as if it were not set"
	case !harmless.MatchString(accepted) || strings.Contains(name, "."):
		return "its last accepted value stays in use"
	}
	return "its last accepted value stays in use: " + accepted
}

// harmless matches values that are no secrets, unless they are an extension's: numbers,
// also with a unit, and switches.
var harmless = regexp.MustCompile(`^(-?[0-9.]+ ?[a-zA-Z]{0,3}|on|off)$`)

// hbaSecret is an option of a line in pg_hba.conf that is not to be told, as
// ldapbindpasswd and radiussecrets.
var hbaSecret = regexp.MustCompile(`(?i)(\w*(?:passwd|secrets?))=("[^"]*"|\S+)`)

// problems returns what keeps a db from getting its data, and what PostgreSQL refuses
// of what the cluster spec asks now.
func (s shared) problems() (problems []event.Problem) {
	db := s.DB()
	if db == nil {
		return nil
	}
	add := func(code event.Code, text string) { problems = append(problems, event.NewProblem(code, text)) }
	if s.failingStep != "" {
		add(event.StepFails, s.failingStep)
	}
	if s.Report.LoginError != "" && s.Report.DataDir.Running {
		add(event.NoLogin, postgresql.ErrLoginRejected.Error()+" as superuser: "+refusalIn(s.Report.LoginError)+". It needs a database postgres or template1 that it may connect to")
	} else if s.logins.superuser != "" {
		add(event.NoLogin, "PostgreSQL refuses new connections of the keeper as superuser: "+s.logins.superuser+". After its next start the keeper can't control PostgreSQL")
	}
	if s.logins.replication != "" {
		add(event.NoReplication, "the master refuses new connections of the replication role, so a standby that has to connect again receives no WAL: "+s.logins.replication)
	}
	if s.certificates != "" {
		add(event.BadCertificates, s.certificates)
	}
	for _, name := range cluster.SortedKeys(s.refused.Parameters) {
		r := s.refused.Parameters[name]
		if value, ok := db.Spec.PGParameters[name]; ok && value == r.Value {
			add(event.RefusedSetting, "pgParameters: PostgreSQL refuses "+name+": "+r.Reason+"; "+s.insteadOf(name))
		}
	}
	if before := s.refused.Before(db); len(before) > 0 {
		add(event.RefusedSetting, "pgParameters: PostgreSQL did not start with the change of "+strings.Join(cluster.SortedKeys(before), ", ")+
			" (its log tells why), so it runs with what was before; correct it by \"stolonctl update\", or restart this keeper to try again")
	}
	if r := s.refused.HBA; r != nil && slices.Equal(r.Lines, db.Spec.PGHBA) {
		line := hbaSecret.ReplaceAllString(strings.TrimSpace(r.Lines[min(r.At, len(r.Lines)-1)]), "$1=...")
		instead := "only the lines before it are in force"
		if s.local.HBA.Known {
			instead = "the pgHBA of before stays in force"
		}
		add(event.RefusedSetting, "pgHBA: PostgreSQL refuses \""+line+"\": "+r.Reason+"; "+instead)
	}
	return problems
}
