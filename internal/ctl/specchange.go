package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
)

// readSpecInput returns the spec or patch that is the command's argument, or the content of file. The file "-"
// is standard input. The errors of this function, parseSpecInput and setSpec begin as in 0.17.
func readSpecInput(e *env, args []string, file string) (cluster.SpecInput, error) {
	text, err := readSpecText(e, args, file)
	if err != nil {
		return cluster.SpecInput{}, err
	}
	input, err := cluster.ParseSpecInput(text)
	if err != nil {
		return input, fmt.Errorf("failed to unmarshal cluster spec: %w", err)
	}
	return input, nil
}

func readSpecText(e *env, args []string, file string) ([]byte, error) {
	switch {
	case len(args) == 0 && file == "":
		return nil, errors.New("no cluster spec provided as argument and no file provided (--file/-f option)")
	case len(args) > 0 && file != "":
		return nil, errors.New("only one of cluster spec provided as argument or file must provided (--file/-f option)")
	case len(args) > 0:
		return []byte(args[0]), nil
	case file == "-":
		input, err := daemon.ReadSpec(e.Stdin)
		if err != nil {
			return nil, fmt.Errorf("cannot read from stdin: %w", err)
		}
		return input, nil
	default:
		input, err := daemon.ReadSpecFile(file)
		if err != nil {
			return nil, fmt.Errorf("cannot read file: %w", err)
		}
		return input, nil
	}
}

// applySpecInput returns the spec that results if input replaces base or, if patch is set, is merged into it. notices
// name what a replacement keeps of base.
func applySpecInput(input []byte, base *cluster.Spec, patch bool) (_ *cluster.Spec, notices []string, _ error) {
	if patch {
		spec, err := base.Patch(input)
		if err != nil {
			return nil, nil, fmt.Errorf("failed to patch cluster spec: %w", err)
		}
		return spec, nil, nil
	}

	spec, notices, err := base.Replace(input)
	if err != nil {
		return nil, nil, fmt.Errorf("failed to unmarshal cluster spec: %w", err)
	}
	return spec, notices, nil
}

// parseSpecInput is like applySpecInput, for a new spec that keeps nothing of base unless patch is set.
func parseSpecInput(input []byte, base *cluster.Spec, patch bool) (*cluster.Spec, error) {
	if !patch {
		base = &cluster.Spec{}
	}
	spec, _, err := applySpecInput(input, base, patch)
	return spec, err
}

// setSpec replaces the spec in cd with next, if that is a valid change.
func (e *env) setSpec(cd *cluster.ClusterData, next *cluster.Spec) error {
	nameErr := conf.CheckNames(next.PGParameters, cd.Cluster.Spec.PGParameters)
	levelErr := conf.CheckWALLevel(next.Settings().PGParameters, cd.Cluster.Spec.Settings().PGParameters)
	sizeErr := cd.CheckSizeOfUpdate(next, e.store.MaxDataSize)
	var riskErr error
	if risk := e.riskOfKeeperSettings(cd, next); risk != "" && !e.forcesSpec {
		riskErr = errors.New("with these settings in keepers, " + risk + cluster.ForceHint)
	}
	if err := cmp.Or(cd.UpdateSpec(next, e.Now()), nameErr, levelErr, sizeErr, riskErr); err != nil {
		return legacyError("Cannot update cluster spec: " + err.Error())
	}
	return nil
}

// forceSpecUsage describes the flag --force of commands that change the spec.
const forceSpecUsage = "accept settings in keepers with which writes wait, or no standby can take over"

func (e *env) riskOfKeeperSettings(cd *cluster.ClusterData, next *cluster.Spec) string {
	if len(cluster.Diff(cd.Cluster.Spec.Keepers, next.Keepers)) == 0 {
		return ""
	}
	var infos map[string]cluster.KeeperInfo
	if st, err := e.readState(); err == nil { // otherwise the recorded flags count
		infos = st.Keepers
	}
	return cd.RiskOfKeeperSettings(next, infos)
}

// specChangeEntry returns the history's entry for a change of the spec. It is empty if no setting has changed.
func specChangeEntry(before, after cluster.Settings) cluster.HistoryEntry {
	changes := before.Changes(after)
	if len(changes) == 0 {
		return cluster.HistoryEntry{}
	}
	return cluster.HistoryEntry{What: event.SpecChanged, Why: strings.Join(changes, ", ")}
}

// changedParameters returns the pgParameters that are new or have a new value.
func changedParameters(before, after cluster.Settings) map[string]string {
	changed := maps.Clone(after.PGParameters)
	maps.DeleteFunc(changed, func(name, value string) bool {
		old, existed := before.PGParameters[name]
		return existed && old == value
	})
	return changed
}

// removedParameters returns the sorted names of the pgParameters that after lacks.
func removedParameters(before, after cluster.Settings) []string {
	return slices.DeleteFunc(cluster.SortedKeys(before.PGParameters), func(name string) bool {
		_, kept := after.PGParameters[name]
		return kept
	})
}

// ignoredParameters returns the changed pgParameters that stolon doesn't pass on to PostgreSQL.
func ignoredParameters(before, after cluster.Settings) []conf.Warning {
	_, ignored := conf.Parameters(conf.ParametersInput{User: changedParameters(before, after)})
	return ignored
}

func warnIgnoredParameters(e *env, before, after cluster.Settings) {
	for _, ignored := range ignoredParameters(before, after) {
		e.warnf("pgParameters: %s is ignored: %s", ignored.Parameter, ignored.Reason)
	}
}

// warnUnknownFields warns about fields that don't exist, which are usually misspelled.
func warnUnknownFields(e *env, input []byte) {
	unknown := cluster.UnknownFields(input)
	for i, field := range unknown {
		if i == cluster.MaxReportedFields {
			e.warnf("%d more unknown fields are ignored", len(unknown)-i)
			return
		}
		e.warnf("the cluster spec has no field %q; it is ignored; %s", field, fieldHint(field))
	}
}

// checkKnownFields returns an error for the first field that doesn't exist.
func checkKnownFields(input []byte) error {
	if unknown := cluster.UnknownFields(input); len(unknown) > 0 {
		return fmt.Errorf("unknown field %s; %s", cluster.Printable(unknown[0]), fieldHint(unknown[0]))
	}
	return nil
}

// fieldHint says what to try instead of a field that doesn't exist.
func fieldHint(path string) string {
	if nearest := cluster.NearestField(path); nearest != "" {
		return "did you mean " + nearest + "?"
	}
	return `"stolonctl spec --explain all" lists all fields`
}

// warnShortFailInterval warns if failInterval is too short for a keeper to report within it. The sentinels then use a
// longer interval.
func warnShortFailInterval(e *env, settings cluster.Settings) {
	minimum := settings.ReportTimeout(e.flags.Timeout)
	if settings.FailInterval.Duration < minimum {
		e.warnf("failInterval is %s, but %s applies: twice sleepInterval plus the sentinels' --store-timeout "+
			"(assumed to be %s)", settings.FailInterval.Duration, minimum, e.flags.Timeout)
	}
}

// warnOfSpecChange warns about what a change of the spec in cd interrupts, destroys or puts at risk. Commands call it
// before they write, and in a dry run.
func warnOfSpecChange(e *env, cd *cluster.ClusterData, after cluster.Settings) {
	before := cd.Cluster.Spec.Settings()

	warnIgnoredParameters(e, before, after)
	if before.FailInterval != after.FailInterval || before.SleepInterval != after.SleepInterval {
		warnShortFailInterval(e, after)
	}

	sameMinimum := before.Synchronous() && before.MinSynchronousStandbys == after.MinSynchronousStandbys
	if shortage := standbyShortage(cd, after); shortage != "" && !sameMinimum {
		e.warnf("ALL WRITES WAIT with this change, %s", shortage)
	}
	switch {
	case before.SynchronousReplication && !after.SynchronousReplication:
		e.warnf("this turns synchronousReplication off, so a failover may lose acknowledged commits")
	case after.Synchronous() && before.MinSynchronousStandbys > 0 && after.MinSynchronousStandbys == 0:
		e.warnf("with minSynchronousStandbys 0, commits that are made without a standby are lost if the master is lost")
	}

	if after.DirectClients && !before.DirectClients {
		e.warnf(`with directClients, reads wait whenever commits have waited for %s; `+
			`"stolonctl status" says when it is in force`, cluster.ReadLease)
	}

	for _, uid := range cluster.SortedKeys(after.Keepers) {
		if _, isKnown := before.Keepers[uid]; !isKnown && cd.Keepers[uid] == nil {
			e.notef("there is no keeper %s yet; its settings apply from its first start\n", uid)
		}
	}

	surplus := len(cd.DBs) - 1 - int(after.MaxStandbysPerSender)
	if surplus > 0 && after.MaxStandbysPerSender < before.MaxStandbysPerSender {
		e.warnf("with maxStandbysPerSender %d, up to %d of the standbys are stopped and removed from the cluster",
			after.MaxStandbysPerSender, surplus)
	}
	if due := keepersWithRestartDue(cd); len(due) > 0 && after.AutomaticPgRestart && !before.AutomaticPgRestart {
		e.warnf("with automaticPgRestart, these keepers restart PostgreSQL now for an earlier change: %s",
			strings.Join(due, ", "))
	}

	if before.PGHBA != nil && after.PGHBA == nil { // an empty list admits no client
		e.warnf("this removes pgHBA, and its default accepts passwords from every address")
	}
	for _, slot := range before.AdditionalMasterReplicationSlots {
		if !slices.Contains(after.AdditionalMasterReplicationSlots, slot) {
			e.warnf("additionalMasterReplicationSlots: the master drops the slot for %q, and the WAL that it keeps", slot)
		}
	}
	if before.Role == cluster.RoleStandby && after.Role == cluster.RoleMaster {
		e.warnf("the role master promotes this standby cluster. %s", failoverEffect(unreceivedCommits))
		warnOfOtherSite(e)
	}
}

// keepersWithRestartDue returns the sorted UIDs of the keepers whose PostgreSQL has a parameter that needs a restart.
func keepersWithRestartDue(cd *cluster.ClusterData) []string {
	return slices.DeleteFunc(keepersWithDB(cd), func(uid string) bool { return !cd.DBOf(uid).Status.RestartDue })
}

// standbyShortage returns a clause that says until when writes wait, if the cluster has too few standbys for the
// settings. Otherwise it returns "".
func standbyShortage(cd *cluster.ClusterData, settings cluster.Settings) string {
	if !settings.Synchronous() || cd.Master() == nil {
		return ""
	}
	if settings.MinSynchronousStandbys == 0 || cd.EnoughSyncStandbysWithout("", settings, nil) {
		return ""
	}
	return fmt.Sprintf("until there are more standbys: minSynchronousStandbys is %d, and the number of healthy "+
		"standbys that can be synchronous is %d", settings.MinSynchronousStandbys, len(cd.SynchronousCandidates()))
}

// reportSpecChange prints which settings have been changed. As in the history, values that may be secret are left out.
func reportSpecChange(e *env, before, after cluster.Settings) {
	changes := before.Changes(after)
	if len(changes) == 0 {
		e.notef("no setting of the cluster spec has changed\n")
		return
	}
	e.notef("changed the cluster spec: %s\n", cluster.Printable(strings.Join(changes, ", ")))
}
