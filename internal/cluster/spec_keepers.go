package cluster

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// MaxPriority is the highest priority of a keeper.
const MaxPriority = 1000

// KeeperSettings is the section of a Spec for one keeper, which need not exist. A field that is set replaces the
// keeper's flag.
type KeeperSettings struct {
	CanBeMaster             *bool             `json:"canBeMaster,omitempty"`
	CanBeSynchronousReplica *bool             `json:"canBeSynchronousReplica,omitempty"`
	ServesReplicaPort       *bool             `json:"servesReplicaPort,omitempty"`
	Priority                *uint16           `json:"priority,omitempty"`
	PGParameters            map[string]string `json:"pgParameters,omitempty"`
}

// ServesReaders reports whether the keeper's standby may get clients of the read-only port.
func (k KeeperSettings) ServesReaders() bool {
	return k.ServesReplicaPort == nil || *k.ServesReplicaPort
}

// EffectivePriority returns the priority of the keeper that has published info.
func (k KeeperSettings) EffectivePriority(info KeeperInfo) int {
	switch {
	case k.Priority != nil:
		return int(*k.Priority)
	case info.Priority == 0:
		return DefaultPriority
	}
	return info.Priority
}

// Override replaces what status has of the keeper's flags.
func (k KeeperSettings) Override(status *KeeperStatus) {
	if k.CanBeMaster != nil {
		status.CanBeMaster = k.CanBeMaster
	}
	if k.Priority != nil && *k.Priority == 0 {
		status.CanBeMaster = new(false)
	}
	if k.CanBeSynchronousReplica != nil {
		status.CanBeSynchronousReplica = k.CanBeSynchronousReplica
	}
}

// ForKeeper returns the settings with the keeper's own parameters in PGParameters. It omits those that a keeper can't
// have for itself, which only another program can have stored.
func (s Settings) ForKeeper(uid string) Settings {
	own := s.Keepers[uid].PGParameters
	if len(own) == 0 {
		return s
	}

	parameters := map[string]string{}
	maps.Copy(parameters, s.PGParameters)
	for name, value := range lowerCaseNames(own) {
		if IsKeeperParameter(name) {
			parameters[name] = value
		}
	}
	s.PGParameters = parameters
	return s
}

// anyOf returns the expression for a list of names, in which * stands for any part of a name.
func anyOf(names string) *regexp.Regexp {
	alternatives := strings.NewReplacer(".", `\.`, "*", "[a-z0-9_]*").Replace(strings.Join(strings.Fields(names), "|"))
	return regexp.MustCompile("^(" + alternatives + ")$")
}

var keeperParameters = anyOf(`
	*_buffers *work_mem hash_mem_multiplier huge_page* min_dynamic_shared_memory temp_file_limit
	vacuum_buffer_usage_limit

	enable_* *_cost effective_cache_size *_io_concurrency geqo* jit max_parallel_* min_parallel_* *_collapse_limit
	parallel_leader_participation default_statistics_target constraint_exclusion cursor_tuple_fraction plan_cache_mode
	recursive_worktable_factor

	log_* logging_collector syslog_* auto_explain.* track_io_timing

	autovacuum* vacuum_cost_*

	max_standby_*_delay hot_standby_feedback`)

// clusterWideParameters says why other parameters must be the same on all keepers. The first match applies.
var clusterWideParameters = []struct {
	names *regexp.Regexp
	why   string
}{
	{anyOf(strings.Join(StandbyMinimums(), " ")), "a standby must have at least its master's value"},
	{anyOf("ssl* password_* krb_* gss_* scram_* md5_* oauth_* *_libraries *_file *_permissions log_file_mode " +
		"row_security authentication_timeout"), "it concerns security"},
	{anyOf("primary_* recovery_* restore_command *sync*_standby_* max_*replication* wal_level wal_keep_size " +
		"wal_sender_* wal_receiver_* max_slot_* hot_standby track_commit_timestamp"), "it concerns replication"},
	{anyOf("fsync synchronous_commit full_page_writes wal_sync_method wal_log_hints wal_writer_* data_* archive_* " +
		"checkpoint_* commit_delay *_wal_size ignore_* zero_damaged_pages"), "it concerns durability"},
	{anyOf("timezone* datestyle intervalstyle lc_* search_path default_transaction_* default_text_search_config " +
		"*_timeout extra_float_digits standard_conforming_strings bytea_output client_encoding"),
		"it changes the results of statements, which a failover must not do"},
}

// IsKeeperParameter reports whether a keeper may have its own value of the parameter with that name in lower case.
func IsKeeperParameter(name string) bool { return whyClusterWide(name) == "" }

func whyClusterWide(name string) string {
	for _, group := range clusterWideParameters {
		if group.names.MatchString(name) {
			return group.why
		}
	}
	if !keeperParameters.MatchString(name) {
		return "it is not about memory, the planner, logging, autovacuum or a standby's conflicts with queries"
	}
	return ""
}

// validateKeepers returns the first error in a section that differs from the one in old.
func (s Settings) validateKeepers(old Settings) error {
	for _, uid := range SortedKeys(s.Keepers) {
		section := s.Keepers[uid]
		if previous, existed := old.Keepers[uid]; existed && reflect.DeepEqual(section, previous) {
			continue
		}
		if uid == "" || uid != UIDOfHost(uid) {
			return fmt.Errorf("keepers: %q is no uid of a keeper, which has only lower-case letters, digits and "+
				"underscores; did you mean %s?", uid, UIDOfHost(uid))
		}
		if err := section.validate(); err != nil {
			return fmt.Errorf("keepers.%s.%w", uid, err)
		}
	}
	return nil
}

func (k KeeperSettings) validate() error {
	switch {
	case k.Priority == nil:
	case *k.Priority > MaxPriority:
		return fmt.Errorf("priority must be at most %d, not %d", MaxPriority, *k.Priority)
	case *k.Priority == 0 && k.CanBeMaster != nil && *k.CanBeMaster:
		return errors.New("priority 0 means never the master, but canBeMaster is true")
	}
	for _, name := range SortedKeys(k.PGParameters) {
		if why := whyClusterWide(strings.ToLower(name)); why != "" {
			return fmt.Errorf("pgParameters: one keeper can't have its own %s, because %s; set it in pgParameters",
				Printable(name), why)
		}
	}
	return nil
}

// RiskOfKeeperSettings returns a clause that says what the cluster loses if next replaces its Spec.Keepers, or "".
// keepers has the heartbeats, whose flags apply again where next sets nothing.
func (c *ClusterData) RiskOfKeeperSettings(next *Spec, keepers map[string]KeeperInfo) string {
	if c.Master() == nil {
		return ""
	}
	after, settings := c.Clone(), next.Settings()
	for uid, k := range after.Keepers {
		if info, exists := keepers[uid]; exists {
			k.Status.CanBeMaster, k.Status.CanBeSynchronousReplica = info.CanBeMaster, info.CanBeSynchronousReplica
		}
		next.Keepers[uid].Override(&k.Status)
	}

	candidates := len(after.SynchronousCandidates())
	isTooFew := candidates < min(int(settings.MinSynchronousStandbys), len(c.SynchronousCandidates()))
	switch {
	case settings.Synchronous() && isTooFew:
		return fmt.Sprintf("writes would wait, because minSynchronousStandbys is %d, and the number of healthy "+
			"standbys that can be synchronous would be %d", settings.MinSynchronousStandbys, candidates)
	case c.hasSuccessor(c.Cluster.Spec.Settings()) && !after.hasSuccessor(settings):
		return "no healthy standby could take over from the master any more"
	}
	return ""
}

func (c *ClusterData) hasSuccessor(settings Settings) bool {
	return slices.ContainsFunc(c.HealthyStandbys(), func(db *DB) bool {
		keeper := c.Keepers[db.Spec.KeeperUID]
		return keeper != nil && keeper.MayBeMaster() && (!settings.Synchronous() || keeper.MayBeSynchronous())
	})
}
