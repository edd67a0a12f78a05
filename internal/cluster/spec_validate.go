package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
)

var slotNamePattern = regexp.MustCompile(`^[a-z0-9_]+$`)

const (
	// reservedSlotPrefix starts the names of the slots that stolon creates.
	reservedSlotPrefix = "stolon_"
	// maxIdentifierLength is the number of bytes after which PostgreSQL truncates a name.
	maxIdentifierLength = 63
	// maxSlotSuffixLength limits the entries of additionalMasterReplicationSlots.
	maxSlotSuffixLength = maxIdentifierLength - len(reservedSlotPrefix)
)

// Validate returns the first error in the spec of a new cluster.
func (s *Spec) Validate() error { return s.validateChange(nil) }

// UpdateSpec replaces the spec of valid cluster data, if next is valid and the change is allowed.
func (c *ClusterData) UpdateSpec(next *Spec, now time.Time) error {
	if c.Cluster.Demoted() != nil && next.Settings().Role == RoleMaster {
		return errors.New(`role: the cluster was demoted, and another site may have taken over; use "stolonctl promote"`)
	}
	if err := next.validateChange(c.Cluster.Spec); err != nil {
		return fmt.Errorf("invalid cluster spec: %w", err)
	}
	if err := cmp.Or(ValidateUpdate(c.Cluster.Spec, next), c.Upgrade().checkArchive(next.PGParameters)); err != nil {
		return err
	}

	if !reflect.DeepEqual(next.MinSynchronousStandbys, c.Cluster.Spec.MinSynchronousStandbys) {
		c.Cluster.Status.AutomaticMinimum = false
	}
	c.Cluster.Spec = next
	c.Cluster.ChangeTime = now
	return nil
}

// ValidateUpdate returns an error if the spec of a running cluster must not change from old to next.
// Both must be valid.
func ValidateUpdate(old, next *Spec) error {
	if old.InitMode != nil && next.InitMode != nil && *old.InitMode != *next.InitMode {
		return errors.New("cannot change cluster init mode")
	}
	if old.Settings().Role == RoleMaster && next.Settings().Role == RoleStandby {
		return errors.New("cannot update a cluster from master role to standby role")
	}
	return nil
}

// validateChange validates a spec that replaces previous, which may be nil. Values that 0.17 accepts
// but that can't work are rejected only if they have changed: an update of one field must not fail
// because of another one that was stored long ago.
func (s *Spec) validateChange(previous *Spec) error {
	if err := s.ValidateStored(); err != nil {
		return err
	}

	set, old := s.withDefaults(), previous.withDefaults()
	conninfoErr := set.StandbyConfig.validateConninfo(old.StandbyConfig)
	if err := cmp.Or(set.validateChangedSlots(old), conninfoErr, set.validateKeepers(old)); err != nil {
		return err
	}

	// A new cluster that doesn't mention synchronousReplication gets it. A program of 0.17 may have turned it off.
	isAsynchronous := !set.SynchronousReplication && (previous != nil || s.SynchronousReplication != nil)
	if set.DirectClients && isAsynchronous && (old.SynchronousReplication || !old.DirectClients) {
		return errors.New("directClients needs synchronousReplication, because only a confirmation by the standbys " +
			"shows a master that it has not been replaced; turn that on, or set directClients to false")
	}

	values, oldValues := reflect.ValueOf(set), reflect.ValueOf(old)
	for i, row := range topLevelRows {
		if row.bounds == nil || values.Field(i).Equal(oldValues.Field(i)) {
			continue
		}
		if err := row.bounds.validate(values.Field(i)); err != nil {
			return fmt.Errorf("%s %w", row.path, err)
		}
	}
	return nil
}

// ValidateStored returns the first error in a spec that may already be stored. For the fields that
// 0.17 knows, it applies 0.17's rules with the same messages. Every process of 0.17 applies them on
// every read, so a spec that fails here must never be stored.
func (s *Spec) ValidateStored() error {
	set := s.withDefaults()
	for row, value := range fields(&set) {
		if row.bounds == nil {
			continue
		}
		if err := row.bounds.validateStored(value); err != nil {
			return fmt.Errorf("%s %w", row.path, err)
		}
	}

	switch {
	case set.ProxyCheckInterval.Duration >= set.ProxyTimeout.Duration:
		return errors.New("proxyCheckInterval should be less than proxyTimeout")
	case set.MaxSynchronousStandbys < set.MinSynchronousStandbys:
		return errors.New("maxSynchronousStandbys must be greater or equal to minSynchronousStandbys")
	case set.InitMode == nil:
		return errors.New("initMode undefined")
	}

	return cmp.Or(
		set.validateSlotNames(),
		set.validateExtensions(),
		set.validateHBA(),
		set.validateInitMode(),
		set.validateAccessMode(),
		set.validateRole(),
	)
}

func (s Settings) validateExtensions() error {
	if c := s.ResyncConfig; c != nil && (c.DataRestoreCommand == "" || c.RestoreCommand == "") {
		return errors.New("resyncConfig needs both dataRestoreCommand and restoreCommand")
	}
	return s.validateIdent()
}

func (s Settings) validateHBA() error {
	for _, line := range s.PGHBA {
		if strings.Contains(line, "\n") {
			return errors.New("pgHBA entries cannot contain newline characters")
		}
	}
	return nil
}

func (s Settings) validateInitMode() error {
	switch *s.InitMode {
	case InitNew:
		if s.Role == RoleStandby {
			return errors.New(`invalid cluster role standby when initMode is "new"`)
		}
	case InitExisting:
		if s.ExistingConfig == nil {
			return errors.New(`existingConfig undefined. Required when initMode is "existing"`)
		}
		if s.ExistingConfig.KeeperUID == "" {
			return errors.New("existingConfig.keeperUID undefined")
		}
	case InitPITR:
		switch {
		case s.PITRConfig == nil:
			return errors.New(`pitrConfig undefined. Required when initMode is "pitr"`)
		case s.PITRConfig.DataRestoreCommand == "":
			return errors.New("pitrConfig.DataRestoreCommand undefined")
		case s.PITRConfig.RecoveryTargetSettings != nil && s.Role == RoleStandby:
			return errors.New("cannot define pitrConfig.RecoveryTargetSettings when required cluster role is standby")
		}
	default:
		return fmt.Errorf(`unknown initMode: %q; use "new", "existing" or "pitr"`, *s.InitMode)
	}
	return nil
}

func (s Settings) validateAccessMode() error {
	if mode := s.DefaultSUReplAccessMode; mode != AccessAll && mode != AccessStrict {
		return fmt.Errorf(`unknown defaultSUReplAccessMode: %q; use "all" or "strict"`, mode)
	}
	return nil
}

func (s Settings) validateRole() error {
	if s.Role != RoleMaster && s.Role != RoleStandby {
		return fmt.Errorf(`unknown role: %q; use "master" or "standby"`, s.Role)
	}
	if s.Role == RoleStandby && s.StandbyConfig == nil {
		return errors.New(`standbyConfig undefined. Required when cluster role is "standby"`)
	}
	return nil
}

func (s Settings) validateSlotNames() error {
	for _, name := range s.AdditionalMasterReplicationSlots {
		if !slotNamePattern.MatchString(name) {
			return fmt.Errorf("wrong replication slot name: %q", name)
		}
		if strings.HasPrefix(name, reservedSlotPrefix) {
			return fmt.Errorf("replication slot name is reserved: %q", name)
		}
	}
	return nil
}

// validateChangedSlots returns the first slot setting that PostgreSQL would reject and that old
// doesn't have.
func (s Settings) validateChangedSlots(old Settings) error {
	for _, name := range s.AdditionalMasterReplicationSlots {
		if err := validateSlotLength(name); err != nil && !slices.Contains(old.AdditionalMasterReplicationSlots, name) {
			return err
		}
	}
	if err := s.validateSlotCount(); err != nil && old.validateSlotCount() == nil {
		return err
	}

	name := s.primarySlotName()
	if name == "" || name == old.primarySlotName() {
		return nil
	}
	if !slotNamePattern.MatchString(name) || len(name) > maxIdentifierLength {
		return fmt.Errorf("standbyConfig.standbySettings.primarySlotName %q: "+
			"use at most %d lower-case letters, digits and underscores", name, maxIdentifierLength)
	}
	return nil
}

func validateSlotLength(name string) error {
	if len(name) > maxSlotSuffixLength {
		return fmt.Errorf("wrong replication slot name: %q: it has %d bytes, the maximum is %d",
			name, len(name), maxSlotSuffixLength)
	}
	return nil
}

// validateSlotCount checks the additional slots against max_replication_slots, which is maxStandbys.
func (s Settings) validateSlotCount() error {
	if n := len(s.AdditionalMasterReplicationSlots); n > int(s.MaxStandbys) {
		return fmt.Errorf("additionalMasterReplicationSlots: %d slots exceed maxStandbys (%d); "+
			"raise maxStandbys to cover these slots and one for each standby", n, s.MaxStandbys)
	}
	return nil
}

func (s Settings) primarySlotName() string {
	if c := s.StandbyConfig; c != nil && c.StandbySettings != nil {
		return c.StandbySettings.PrimarySlotName
	}
	return ""
}
