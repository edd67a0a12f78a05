package ctl

import (
	"errors"
	"fmt"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
)

// unusableError reports that the store has no usable cluster data. Its text begins as in 0.17, because scripts use that
// text to decide whether to run "stolonctl init".
type unusableError struct{ error }

func (e *unusableError) Unwrap() error { return e.error }

// readError describes a failed read of the cluster data and, if the data is corrupt, how to repair it.
func readError(err error) error {
	if _, ok := errors.AsType[*cluster.FormatError](err); ok {
		return &unusableError{fmt.Errorf("%w; %s", err, cluster.Repair(err))}
	}
	if errors.Is(err, store.ErrUndecodable) {
		return fmt.Errorf("cannot get cluster data: %w; %s", err, cluster.Repair(err))
	}
	return fmt.Errorf("cannot get cluster data: %w", err)
}

// noDataError reports that the store has no cluster data.
func (e *env) noDataError() error {
	scopeFlag := "--store-prefix"
	if e.flags.Backend == "kubernetes" {
		scopeFlag = "--kube-namespace"
	}
	return &unusableError{fmt.Errorf(`nil cluster data: <nil>; cluster %q has no cluster data in this store, `+
		`check --cluster-name and %s. If the store has lost it, restore your newest copy with %q. `+
		`If you have no copy, see doc/operations/runbook.md#recover-without-a-copy. `+
		`Only for a new cluster, run "stolonctl init"`, e.flags.ClusterName, scopeFlag, event.RestoreCommand)}
}

// checkUsable returns nil if the cluster data is valid, and otherwise what is wrong and how to repair it.
func (e *env) checkUsable(cd *cluster.ClusterData) error {
	if cd == nil {
		return e.noDataError()
	}
	if !cd.HasSpec() {
		return errors.New(`no cluster spec available; run "stolonctl init"`)
	}
	if err := cd.Validate(); err != nil {
		return &unusableError{fmt.Errorf("%w; %s", err, cluster.Repair(err))}
	}
	return nil
}

// readState reads everything that the store holds of the cluster.
func (e *env) readState() (*store.State, error) {
	ctx, cancel := e.requestContext()
	defer cancel()
	return e.store.State(ctx)
}

// readRawData reads the cluster data without validating it. It returns nil if there is none.
func (e *env) readRawData() (*cluster.ClusterData, error) {
	ctx, cancel := e.requestContext()
	defer cancel()
	cd, _, err := e.store.ClusterData(ctx)
	if err != nil {
		return nil, readError(err)
	}
	return cd, nil
}

// readData reads the cluster data, and fails unless it is usable.
func (e *env) readData() (*cluster.ClusterData, error) {
	cd, err := e.readRawData()
	if err != nil {
		return nil, err
	}
	if err := e.checkUsable(cd); err != nil {
		return nil, err
	}
	return cd, nil
}

// readDataWithFullSpec is like readData, but also restores the fields of the spec that a program of 0.17 has dropped.
// The leading sentinel restores the same fields in the store.
func (e *env) readDataWithFullSpec() (*cluster.ClusterData, error) {
	cd, err := e.readData()
	if err != nil {
		return nil, err
	}

	ctx, cancel := e.requestContext()
	defer cancel()
	fields, err := e.store.SpecExtensionsRecord().Get(ctx)
	if err != nil {
		return nil, readError(err)
	}
	cd.Cluster.RestoreExtensions(fields.Value)
	return cd, nil
}

// updateData changes the cluster data with edit, which is called again if another process has written in between. edit
// returns the entry for the history, or an empty one for none.
func (e *env) updateData(edit func(*cluster.ClusterData) (cluster.HistoryEntry, error)) error {
	var entry cluster.HistoryEntry
	apply := func(cd *cluster.ClusterData) (err error) {
		if err := e.checkUsable(cd); err != nil {
			return err
		}
		if entry, err = edit(cd); err != nil {
			return err
		}
		return cd.Validate() // every process would reject invalid data
	}

	ctx, cancel := e.requestContext()
	defer cancel()
	var wasRead bool
	var editErr error
	err := e.store.Update(ctx, func(cd *cluster.ClusterData) error {
		wasRead = true
		editErr = apply(cd)
		return editErr
	}, func() cluster.HistoryEntry { return e.signed(entry) })

	switch {
	case err == nil || editErr != nil:
		return err
	case !wasRead:
		return readError(err)
	default:
		return fmt.Errorf("cannot update cluster data: %w", err)
	}
}

// keeperHint says what to try instead of a keeper that doesn't exist.
func keeperHint(cd *cluster.ClusterData, name string) string {
	short, _, _ := strings.Cut(name, ".")
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		db := cd.DBOf(uid)
		isItsName := db != nil && (name == db.Status.ListenAddress || name == conf.ApplicationName(db.UID))
		if isItsName || uid == cluster.UIDOfHost(name) || uid == cluster.UIDOfHost(short) {
			return "did you mean " + uid + "?"
		}
	}
	return `"stolonctl status" lists the keepers`
}

// updateKeeper is like updateData, for a change that concerns one keeper, which must exist. Its errors are as in 0.17.
func (e *env) updateKeeper(uid string, history event.Code, edit func(*cluster.ClusterData) error) error {
	err := e.updateData(func(cd *cluster.ClusterData) (cluster.HistoryEntry, error) {
		entry := cluster.HistoryEntry{What: history, Keeper: uid}
		if cd.Keepers[uid] == nil {
			return entry, fmt.Errorf(`keeper doesn't exist: %q; %s`, uid, keeperHint(cd, uid))
		}
		return entry, edit(cd)
	})
	if _, ok := errors.AsType[*unusableError](err); ok {
		return fmt.Errorf("cannot get cluster data: %w", err)
	}
	return err
}

// existingData is the cluster data that a command is about to replace. Corrupt data is accepted, because the
// replacement is how an operator repairs it.
type existingData struct {
	data      *cluster.ClusterData // nil if it is absent or undecodable
	decodeErr error
}

func (d existingData) exists() bool { return d.data != nil || d.decodeErr != nil }

// hasCluster reports whether the data describes a cluster, or may have done so before it was corrupted.
func (d existingData) hasCluster() bool {
	return d.decodeErr != nil || (d.data != nil && d.data.Cluster != nil)
}

// describeCluster names a cluster, with the details that distinguish it from another cluster of the same name. cd may
// be nil or invalid.
func (e *env) describeCluster(cd *cluster.ClusterData) string {
	name := fmt.Sprintf("cluster %q", e.flags.ClusterName)
	if cd == nil || cd.Cluster == nil {
		return name
	}

	details := "uid " + cd.Cluster.UID
	if master := cd.KeeperOf(cd.Cluster.Status.Master); master != "" {
		details += "; master " + master
	}
	if len(cd.Keepers) > 0 {
		details += "; keepers " + strings.Join(cluster.SortedKeys(cd.Keepers), ", ")
	}
	return name + " (" + cluster.Printable(details) + ")"
}

// removalWarning returns the lines that warn about the replacement; "" if nothing exists.
func (d existingData) removalWarning() string {
	if !d.exists() {
		return ""
	}
	text := "WARNING: The current cluster data will be removed\n" // as in 0.17
	if d.decodeErr != nil {
		text += fmt.Sprintf("WARNING: It can't be read: %v\n", d.decodeErr)
	}
	return text
}

// readExistingData reads the cluster data that is to be replaced.
func (e *env) readExistingData() (existingData, error) {
	ctx, cancel := e.requestContext()
	defer cancel()
	cd, revision, err := e.store.ClusterData(ctx)
	if err != nil && revision == 0 {
		return existingData{}, readError(err)
	}
	return existingData{data: cd, decodeErr: err}, nil
}

// replaceData replaces the existing data with r. It fails if the store has got another cluster since old was read.
func (e *env) replaceData(old existingData, r store.Replacement) error {
	r.Old = old.data
	r.OldExists = old.exists()
	r.Entry = e.signed(r.Entry)

	ctx, cancel := e.requestContext()
	defer cancel()
	return e.store.Replace(ctx, r)
}

// keepersWithDB returns the sorted UIDs of the keepers that have a DB.
func keepersWithDB(cd *cluster.ClusterData) []string {
	var uids []string
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		if cd.DBOf(uid) != nil {
			uids = append(uids, uid)
		}
	}
	return uids
}
