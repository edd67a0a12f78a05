package cluster

import (
	"errors"
	"fmt"
	"slices"
)

// FieldError reports an invalid field of the cluster data. Field is its path in the stored JSON.
type FieldError struct{ Field, Why string }

func (e *FieldError) Error() string { return e.Field + ": " + e.Why }

func fieldErrorf(field, format string, args ...any) error {
	return &FieldError{Field: field, Why: fmt.Sprintf(format, args...)}
}

// FormatError reports cluster data of a format version that this program doesn't know.
type FormatError struct{ Version uint64 }

func (e *FormatError) Error() string {
	return fmt.Sprintf("unsupported cluster data format version %d", e.Version)
}

// Repair returns the remedy for cluster data that failed validation with err.
func Repair(err error) string {
	if f, ok := errors.AsType[*FormatError](err); ok && f.Version > FormatVersion {
		return "a newer version of stolon has written it: upgrade this program, which changes nothing until then"
	}
	return "all processes keep their current state; find the newest copy of the cluster data. One that doesn't name the " +
		`last master may lose data; write it with "stolonctl clusterdata write --yes"`
}

// Validate returns the first error in the cluster data. Every reader calls it on every read.
func (c *ClusterData) Validate() error {
	switch {
	case c == nil:
		return errors.New("no cluster data")
	case c.FormatVersion != FormatVersion:
		return &FormatError{c.FormatVersion}
	case c.Cluster == nil:
		return errors.New("no cluster in the cluster data")
	case c.Cluster.Spec == nil:
		return errors.New("no cluster spec available")
	}
	if err := c.Cluster.Spec.ValidateStored(); err != nil {
		return fmt.Errorf("clusterdata validation failed: %w", err)
	}
	// Every writer sets the following fields, and every reader relies on them.
	for _, uid := range SortedKeys(c.Keepers) {
		if c.Keepers[uid] == nil {
			return fmt.Errorf("clusterdata validation failed: keeper %q is null", uid)
		}
	}
	for _, uid := range SortedKeys(c.DBs) {
		if c.DBs[uid] == nil || c.DBs[uid].Spec == nil {
			return fmt.Errorf("clusterdata validation failed: db %q has no spec", uid)
		}
	}
	if err := c.validateReferences(); err != nil {
		return fmt.Errorf("clusterdata validation failed: %w", err)
	}
	return nil
}

// validateReferences returns the first dangling or inconsistent reference. Every write by stolon keeps
// the references valid, so an invalid one comes from a manual edit or a damaged store. Acting on it
// could promote a standby or stop a master.
//
// The lists of followers and synchronous standbys, and a standby's upstream, may name a DB that
// doesn't exist: removekeeper leaves them until the leading sentinel's next decision.
func (c *ClusterData) validateReferences() error {
	if c.Proxy == nil {
		return fieldErrorf("proxy", "is missing")
	}
	for _, uid := range SortedKeys(c.Keepers) {
		if inner := c.Keepers[uid].UID; inner != uid {
			return fieldErrorf(fmt.Sprintf("keepers[%q].uid", uid), "is %q, not the key", inner)
		}
		if !ValidUID(uid) {
			return fieldErrorf(fmt.Sprintf("keepers[%q]", uid), "is not a valid uid")
		}
	}
	dbOfKeeper := map[string]string{}
	for _, uid := range SortedKeys(c.DBs) {
		if err := c.validateDB(uid); err != nil {
			return err
		}
		keeper := c.DBs[uid].Spec.KeeperUID
		if other := dbOfKeeper[keeper]; other != "" {
			return fieldErrorf(fmt.Sprintf("dbs[%q].spec.keeperUID", uid), "is %q, which db %q has already", keeper, other)
		}
		dbOfKeeper[keeper] = uid
	}
	if err := c.validateMaster(); err != nil {
		return err
	}
	if routed := c.Proxy.Spec.MasterDBUID; routed != "" && routed != c.Cluster.Status.Master {
		return fieldErrorf("proxy.spec.masterDbUid", "is %q, not the master %q", routed, c.Cluster.Status.Master)
	}
	return nil
}

// validateMaster validates the elected master against the phase.
func (c *ClusterData) validateMaster() error {
	const field = "cluster.status.master"
	status := c.Cluster.Status
	master := c.DBs[status.Master]
	switch {
	case status.Phase != Initializing && status.Phase != Normal:
		return fieldErrorf("cluster.status.phase", "is %q, neither %q nor %q", status.Phase, Initializing, Normal)
	case status.Master == "" && status.Phase == Normal:
		return fieldErrorf(field, "is empty, but the cluster has been initialised")
	case status.Master == "" && len(c.DBs) > 0:
		return fieldErrorf(field, "is empty, but there are dbs")
	case status.Master == "":
		return nil
	case master == nil:
		return fieldErrorf(field, "is %q, which is none of the dbs", status.Master)
	case status.Phase == Initializing && (len(c.DBs) > 1 || master.Spec.InitMode == InitNone):
		// Initialising the master again would replace its data.
		return fieldErrorf("cluster.status.phase", "is %q, but the master has been initialised", status.Phase)
	case master.Spec.Role == RoleStandby && master.Spec.FollowConfig.Type != FollowExternal:
		return fieldErrorf(field, "is %q, which is a standby of this cluster", status.Master)
	}
	return nil
}

// validateDB validates one DB.
func (c *ClusterData) validateDB(uid string) error {
	db, path := c.DBs[uid], fmt.Sprintf("dbs[%q]", uid)
	follow := db.Spec.FollowConfig
	initModes := []InitMode{"", InitNone, InitNew, InitExisting, InitPITR, InitResync}

	switch {
	case db.UID != uid:
		return fieldErrorf(path+".uid", "is %q, not the key", db.UID)
	case !ValidUID(uid):
		return fieldErrorf(path, "is not a valid uid")
	case c.Keepers[db.Spec.KeeperUID] == nil:
		return fieldErrorf(path+".spec.keeperUID", "is %q, which is none of the keepers", db.Spec.KeeperUID)
	case !slices.Contains(initModes, db.Spec.InitMode):
		return fieldErrorf(path+".spec.initMode", "is %q, which is not an init mode", db.Spec.InitMode)
	case db.Spec.Role == RoleMaster && follow != nil:
		return fieldErrorf(path+".spec.role", "is %q, but the db follows another", db.Spec.Role)
	case db.Spec.Role == RoleMaster:
		return nil
	case db.Spec.Role != RoleStandby:
		return fieldErrorf(path+".spec.role", "is %q, neither %q nor %q", db.Spec.Role, RoleMaster, RoleStandby)
	case follow == nil:
		return fieldErrorf(path+".spec.followConfig", "is missing, but the db is a standby")
	case follow.Type == FollowExternal:
		return nil
	case follow.Type != FollowInternal:
		return fieldErrorf(path+".spec.followConfig.type", "is %q, neither %q nor %q",
			follow.Type, FollowInternal, FollowExternal)
	case follow.DBUID == "" || follow.DBUID == uid:
		return fieldErrorf(path+".spec.followConfig.dbuid", "is %q, which the db can't follow", follow.DBUID)
	}
	return nil
}
