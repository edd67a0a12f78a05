package conf

import (
	"maps"
	"slices"
	"strings"
)

// Applied is the configuration that the running instance was last given. A nil *Applied means that the configuration is
// unknown, as it is if the instance was started before the keeper process. An Applied is never modified, only replaced.
type Applied struct {
	Config
	// ListState says whether the list of synchronous standbys in Config is in effect.
	ListState SyncListState
}

// HasSyncList reports whether names is known to be in effect as synchronous_standby_names.
func (a *Applied) HasSyncList(names string) bool {
	return a != nil && a.ListState == ListActive && a.Parameters[SyncStandbyNames] == names
}

// AdmitsPgUpgrade reports whether pg_hba.conf is known to be that of HBAInput.Upgrading.
func (a *Applied) AdmitsPgUpgrade() bool {
	return a != nil && len(a.HBA) > 0 && strings.HasPrefix(a.HBA[0], "local all ")
}

// InstallsFetchedWAL reports whether restore_command is known to be FetchedWALCommand.
func (a *Applied) InstallsFetchedWAL() bool {
	return a != nil && a.Recovery != nil && a.Recovery.restoreCommand() == FetchedWALCommand
}

// DelaysReplay reports whether recovery_min_apply_delay is set. a must not be nil.
func (a *Applied) DelaysReplay() bool {
	delay := a.Parameters[applyDelay]
	if a.Recovery != nil && a.Recovery.MinApplyDelay != "" {
		delay = a.Recovery.MinApplyDelay
	}
	return delay != "" && delay != "0"
}

// MayHaveEmptySyncList reports whether some backends may commit without waiting for a standby.
func (a *Applied) MayHaveEmptySyncList() bool {
	return a == nil || a.ListState == ListUnknown || a.HasSyncList("")
}

// WhileChangingSyncList returns what is known between a reload with the given list and its confirmation.
func (a *Applied) WhileChangingSyncList(names string) *Applied {
	if a == nil {
		return nil
	}
	if a.MayHaveEmptySyncList() || names == "" {
		return &Applied{Config: a.Config, ListState: ListUnknown}
	}
	return &Applied{Config: a.Config, ListState: ListNotEmpty}
}

// Confirmed returns the configuration, and omits the list of synchronous standbys unless that list is known to be in
// effect.
func (a *Applied) Confirmed() Config {
	if a.ListState == ListActive {
		return a.Config
	}
	return Without(a.Config, SyncStandbyNames)
}

// Without returns a copy of config without the named parameters.
func Without(config Config, names ...string) Config {
	config.Parameters = maps.Clone(config.Parameters)
	for _, name := range names {
		delete(config.Parameters, name)
	}
	return config
}

// WithoutRecovery returns a copy of config without the settings that a primary ignores.
func WithoutRecovery(config Config) Config {
	config.Recovery = nil
	return Without(config, TargetTimeline, RetryInterval, RestoreCommand)
}

// Diff returns the names of the settings that differ between a and b, or nil if they are equal. It never returns
// values, which may be secrets.
func Diff(a, b Config) []string {
	names := Changed(a.Parameters, b.Parameters)
	if len(names) == 0 {
		names = Changed(a.Common, b.Common)
	}
	if !slices.Equal(a.HBA, b.HBA) {
		names = append(names, "pg_hba")
	}
	if a.Ident != b.Ident {
		names = append(names, "pg_ident")
	}
	if a.Passfile() != b.Passfile() {
		names = append(names, UpstreamPassfileName)
	}

	switch {
	case (a.Recovery == nil) != (b.Recovery == nil):
		names = append(names, "recovery settings")
	case a.Recovery != nil:
		names = append(names, Changed(a.Recovery.Parameters(), b.Recovery.Parameters())...)
	}
	return names
}

// Equal reports whether a and b configure an instance in the same way.
func Equal(a, b Config) bool {
	sameParameters := maps.Equal(a.Parameters, b.Parameters) && maps.Equal(a.Common, b.Common)
	if !sameParameters || !slices.Equal(a.HBA, b.HBA) || a.Ident != b.Ident {
		return false
	}
	if a.Recovery == nil || b.Recovery == nil {
		return a.Recovery == b.Recovery
	}
	return a.Passfile() == b.Passfile() && maps.Equal(a.Recovery.Parameters(), b.Recovery.Parameters())
}
