package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
)

// defaultInitSpec is the spec of "stolonctl init" without an argument.
const defaultInitSpec = `{"initMode":"new"}`

type initOptions struct {
	file        string
	patch       bool
	ifNotExists bool
	replace     bool
}

func newInitCommand(e *env) *cobra.Command {
	o := &initOptions{}
	cmd := &cobra.Command{
		Use:   "init [cluster spec as JSON or YAML]",
		Short: "create a new cluster, which replaces an existing one",
		Long: "Create a new cluster from a cluster spec, by default " + defaultInitSpec + ". " +
			"It replaces an existing cluster.\nDepending on the spec, the keepers' databases will be overwritten. " +
			"If the store has no cluster, initMode new leaves them as they are.",
		Example: examples(`stolonctl init '{"initMode": "new"}'`, "stolonctl init --yes --if-not-exists --file spec.json"),
		RunE:    e.withStore(1, o.run),
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.file, "file", "f", "", `file with the cluster spec, "-" for standard input`)
	flags.BoolVarP(&o.patch, "patch", "p", false, "merge the given fields into the present cluster's spec (RFC 7386)")
	flags.BoolVar(&o.ifNotExists, "if-not-exists", false, "change nothing, and succeed, if the store has a cluster")
	flags.BoolVar(&o.replace, "replace", false,
		"without a terminal, allow initMode new, or a repeated restore or adoption, to replace an existing cluster")
	flags.BoolVarP(&e.yes, "yes", "y", false, yesUsage)
	return cmd
}

func (o *initOptions) run(e *env, args []string) error {
	if o.patch && o.ifNotExists {
		return errors.New("--patch can't be combined with --if-not-exists, because it needs an existing cluster")
	}
	if o.replace && o.ifNotExists {
		return errors.New("--replace can't be combined with --if-not-exists, which keeps an existing cluster")
	}
	old, err := e.readExistingData()
	if err != nil {
		return err
	}
	spec, automaticMinimum, err := o.readSpec(e, args, old)
	if err != nil {
		return err
	}
	if o.ifNotExists && old.exists() {
		return keepExistingCluster(e)
	}
	if reason := spec.Settings().ArchiveOff(); reason != "" {
		e.warnf("%s", reason)
	}

	// A job may run this command whenever the store is empty, including after the store has lost the cluster. So initMode
	// new discards the keepers' data only if it replaces a cluster (protocol.md K30).
	discardData := old.hasCluster() || *spec.InitMode != cluster.InitNew
	// The keepers may be down, so that checkReplacement has not seen their data. An adoption is how an operator's script
	// recovers from a lost store.
	adopts := *spec.InitMode == cluster.InitExisting && !o.ifNotExists
	replacement := store.Replacement{
		Data:        cluster.New(e.NewUID(), spec, e.Now()),
		DiscardData: discardData,
		Deliberate:  adopts || old.hasCluster() || o.replace || e.isInteractive(),
		Entry:       cluster.HistoryEntry{What: event.InitRequested},
	}
	replacement.Data.Cluster.Status.AutomaticMinimum = automaticMinimum
	return e.runPlan(actionPlan{
		summary: old.removalWarning() + // as in 0.17
			"WARNING: The databases managed by the keepers will be overwritten depending on the provided cluster spec." +
			e.unreachableKeepersWarning(old.data),
		effect: initEffect(e, old, replacement),
		prompt: promptAlways,
		apply:  func() error { return o.create(e, old, replacement) },
	})
}

// checkReplacement keeps a job that is run again from replacing the cluster with an empty one, or with the data that it
// began with.
func (o *initOptions) checkReplacement(e *env, old existingData, spec *cluster.Spec, hasImportedData bool) error {
	if o.replace || e.isInteractive() {
		return nil
	}
	if old.hasCluster() && !spec.ImportsData() {
		return fmt.Errorf("%s exists already; nothing was changed. To keep it and succeed, add --if-not-exists. "+
			"To replace it with an EMPTY cluster, add --replace", e.describeCluster(old.data))
	}
	if o.patch || !spec.ImportsData() {
		return nil
	}

	const consequence = "A repetition can LOSE EVERYTHING that was written since; to accept that, add --replace"
	if !old.hasCluster() && hasImportedData {
		return fmt.Errorf("the store has no cluster, but keepers have the data of one that was restored or adopted; "+
			"nothing was changed. If the store has lost that cluster, restore your newest copy with %q. %s",
			event.RestoreCommand, consequence)
	}
	// An attempt that has not finished may be repeated, unless it is itself a repetition.
	if old.data.HasSpec() && hasSameSource(spec, old.data.Cluster.Spec) &&
		(hasImportedData || old.data.Cluster.Status.Phase != cluster.Initializing) {
		return fmt.Errorf("%s was created from the same data; nothing was changed. To keep it and succeed, add "+
			"--if-not-exists. %s", e.describeCluster(old.data), consequence)
	}
	return nil
}

// hasSameSource reports whether next creates its cluster from a backup, or from a keeper's data, that old names too. A
// cluster that was adopted with --patch still names the backup from which its data once came.
func hasSameSource(next, old *cluster.Spec) bool {
	if *next.InitMode == cluster.InitPITR {
		return reflect.DeepEqual(next.PITRConfig, old.PITRConfig)
	}
	return reflect.DeepEqual(next.ExistingConfig, old.ExistingConfig)
}

// create writes the new cluster. It doesn't wait until the keepers have initialized it.
func (o *initOptions) create(e *env, old existingData, r store.Replacement) error {
	err := e.replaceData(old, r)
	if o.ifNotExists && errors.Is(err, store.ErrReplaced) {
		return keepExistingCluster(e)
	}
	if err != nil {
		return fmt.Errorf("cannot update cluster data: %w", err)
	}
	e.notef("created %s; \"stolonctl wait\" waits until it is healthy\n", e.describeCluster(r.Data))
	return nil
}

// keepExistingCluster ends "init --if-not-exists". It fails if the cluster data that it keeps is unusable.
func keepExistingCluster(e *env) error {
	cd, err := e.readData()
	if err != nil {
		return fmt.Errorf("--if-not-exists doesn't replace the cluster data, although it can't be used: %w", err)
	}
	e.notef("%s exists already; nothing was changed\n", e.describeCluster(cd))
	return nil
}

// initEffect names the cluster that is replaced, and says what becomes of the keepers' data.
func initEffect(e *env, old existingData, r store.Replacement) string {
	var keepers map[string]cluster.KeeperInfo
	if state, err := e.readState(); err == nil { // otherwise the write reports the error
		keepers = state.Keepers
	}

	effect := "The store has no cluster to replace, so no keeper's data is discarded. If a running keeper has data, " +
		`no database is created, and "stolonctl status" says how to continue.`
	if r.DiscardData {
		effect = discardEffect(e, old, r, keepers)
	}
	if legacy := keepersWhere(keepers, cluster.KeeperInfo.IsLegacy); legacy != "" {
		effect += " But these keepers run stolon 0.17, which DELETES the data that it replaces: " + legacy + "."
	}
	return effect
}

// discardEffect describes a replacement that allows the keepers to set their data aside.
func discardEffect(e *env, old existingData, r store.Replacement, keepers map[string]cluster.KeeperInfo) string {
	var sentences []string
	if old.hasCluster() {
		sentences = append(sentences, fmt.Sprintf("This replaces %s, and disconnects its clients.",
			e.describeCluster(old.data)))
	}
	if holders := keepersWhere(keepers, func(k cluster.KeeperInfo) bool { return k.Foreign != nil }); holders != "" {
		sentences = append(sentences, "These keepers hold data of an earlier cluster: "+holders+".")
	}

	switch settings := r.Data.Cluster.Spec.Settings(); *settings.InitMode {
	case cluster.InitNew:
		sentences = append(sentences, "THE NEW CLUSTER IS EMPTY: each keeper sets its data aside, as postgres.aside.")
	case cluster.InitPITR:
		sentences = append(sentences, "The new cluster has only what the backup restores: each keeper sets any data "+
			"that it has aside, as postgres.aside.")
	case cluster.InitExisting:
		sentences = append(sentences, fmt.Sprintf("The new cluster has the data of keeper %s, without any commits "+
			"that only other keepers have. The others are resynchronized with it.", settings.ExistingConfig.KeeperUID))
	}
	return strings.Join(sentences, " ")
}

// keepersWhere lists the keepers whose info satisfies the condition, separated by commas.
func keepersWhere(keepers map[string]cluster.KeeperInfo, condition func(cluster.KeeperInfo) bool) string {
	uids := slices.DeleteFunc(cluster.SortedKeys(keepers), func(uid string) bool { return !condition(keepers[uid]) })
	return strings.Join(uids, ", ")
}

// unreachableKeepersWarning returns an additional line of warning if keepers of the old cluster might not learn of its
// replacement, and otherwise "". If no keeper learns of it, they renew the proxies' leases indefinitely. old may be nil
// or invalid.
func (e *env) unreachableKeepersWarning(old *cluster.ClusterData) string {
	if !old.HasSpec() || old.Validate() != nil || !old.Cluster.Spec.Settings().LeaseGrants {
		return ""
	}
	var infos map[string]cluster.KeeperInfo
	if state, err := e.readState(); err == nil { // otherwise no keeper is known to reach the store
		infos = state.Keepers
	}

	var unreachable []string
	for _, uid := range keepersWithDB(old) {
		status := old.Keepers[uid].Status
		if status.Peer.IsZero() || status.Ended == cluster.Stopped {
			return "" // this keeper grants nothing, so no lease is renewed
		}
		if _, reports := infos[uid]; !reports || !status.Healthy {
			unreachable = append(unreachable, uid)
		}
	}
	if len(unreachable) == 0 {
		return ""
	}
	return "\nWARNING: These keepers don't reach the store: " + strings.Join(unreachable, ", ") + ". Continue only if a " +
		"keeper of the current cluster is stopped or reaches the store; otherwise its master keeps serving clients."
}

// readSpec reads and validates the spec of the new cluster, and prints warnings about it. automatic is
// cluster.ClusterStatus.AutomaticMinimum.
func (o *initOptions) readSpec(e *env, args []string, old existingData) (_ *cluster.Spec, automatic bool, _ error) {
	input := cluster.SpecInput{JSON: []byte(defaultInitSpec)}
	if len(args) > 0 || o.file != "" {
		var err error
		if input, err = readSpecInput(e, args, o.file); err != nil {
			return nil, false, err
		}
	}

	var base *cluster.Spec
	if o.patch {
		if !old.data.HasSpec() {
			return nil, false, errors.New("--patch: there is no cluster whose spec can be used; " +
				"give the whole spec without --patch")
		}
		base = old.data.Cluster.Spec
	}
	spec, err := parseSpecInput(input.JSON, base, o.patch)
	if err != nil {
		return nil, false, input.Locate(err)
	}
	if err := cmp.Or(spec.Validate(), conf.CheckNames(spec.PGParameters, nil)); err != nil {
		return nil, false, fmt.Errorf("invalid cluster spec: %w", input.Locate(err))
	}

	if o.ifNotExists && old.exists() { // the spec is not used, and must not fail a job that has worked
		warnUnknownFields(e, input.JSON)
		return spec, false, nil
	}

	state, err := e.readState()
	if err != nil {
		return nil, false, readError(err)
	}
	sizeErr := spec.CheckSize(spec.Instances(len(state.Keepers)), e.store.MaxDataSize)
	levelErr := conf.CheckWALLevel(spec.Settings().PGParameters, nil)
	if err := cmp.Or(cluster.CheckNearMisses(input.JSON), levelErr, sizeErr); err != nil {
		return nil, false, fmt.Errorf("invalid cluster spec: %w", input.Locate(err))
	}
	isImported := func(k cluster.KeeperInfo) bool { return k.ImportedData }
	if err := o.checkReplacement(e, old, spec, keepersWhere(state.Keepers, isImported) != ""); err != nil {
		return nil, false, err
	}

	warnUnknownFields(e, input.JSON)
	warnShortFailInterval(e, spec.Settings())
	if o.patch {
		return spec, old.data.Cluster.Status.AutomaticMinimum && !cluster.NamesMinimum(input.JSON), nil
	}

	besideLegacy := len(state.Legacy()) > 0
	automatic = spec.LeavesMinimumOpen(besideLegacy)
	spec, notices := spec.WithInitialDefaults(besideLegacy)
	for _, notice := range notices {
		e.announce(notice)
	}
	if old.data.HasSpec() {
		announceResetSettings(e, old.data.Cluster.Spec, spec, input.JSON, besideLegacy)
	}
	return spec, automatic, nil
}

// announceResetSettings names the old settings that the next spec lacks, and that --patch would have kept.
func announceResetSettings(e *env, old, next *cluster.Spec, input []byte, besideLegacy bool) {
	patched, err := old.Patch(input)
	if err != nil {
		return // the old spec may be corrupt
	}

	// What the next spec gets as an initial default has been announced, and is no setting that the old one loses.
	patched, _ = patched.WithInitialDefaults(besideLegacy)
	maps.Copy(patched.PGParameters, next.PGParameters)

	// These fields have only served to create the old cluster.
	patched.NewConfig = next.NewConfig
	patched.PITRConfig = next.PITRConfig
	patched.ExistingConfig = next.ExistingConfig
	if reset := patched.Settings().Changes(next.Settings()); len(reset) > 0 {
		e.announce("Without --patch, these settings return to their defaults: " + strings.Join(reset, ", ") + ".")
	}
}
