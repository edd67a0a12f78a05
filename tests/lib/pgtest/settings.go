package pgtest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// The parameters that the model reads.
const (
	syncNames      = "synchronous_standby_names"
	targetTimeline = "recovery_target_timeline"
	restoreCommand = "restore_command"
)

// A parameter is a setting that the model knows.
type parameter struct {
	restartOnly  bool
	defaultValue string
	values       *regexp.Regexp // those that are modeled; nil for all
}

// parameters lists all settings that the model accepts. Before you add one, model its effect and add a case to
// TestConformance, or put it in the last group.
var parameters = map[string]parameter{
	syncNames:           {},
	conf.ReadLease:      {},
	"primary_conninfo":  {},
	"primary_slot_name": {},
	targetTimeline:      {restartOnly: true, defaultValue: "latest", values: regexp.MustCompile(`^(latest|current|\d+)$`)},
	restoreCommand:      {},
	conf.ArchiveCommand: {},
	"archive_mode":      {restartOnly: true, defaultValue: "off", values: regexp.MustCompile(`^(on|off)$`)},
	"hot_standby":       {restartOnly: true, defaultValue: "on", values: regexp.MustCompile(`^on$`)},
	"wal_level":         {restartOnly: true, values: regexp.MustCompile(`^(replica|logical)$`)},

	// These parameters affect only features that the model lacks.
	"listen_addresses":            {restartOnly: true}, // an instance has one address
	"port":                        {restartOnly: true},
	conf.SocketDirs:               {},
	"max_connections":             {restartOnly: true}, // no limit is ever reached
	"max_replication_slots":       {restartOnly: true},
	"max_wal_senders":             {restartOnly: true},
	"wal_keep_size":               {}, // WAL is never removed
	"wal_log_hints":               {}, // there are no pages
	"work_mem":                    {}, // there are no queries
	"ssl":                         {}, // there is no TLS
	"password_encryption":         {}, // there are no passwords
	"lc_messages":                 {}, // there is no log
	"restart_after_crash":         {}, // a backend never crashes alone
	"wal_receiver_timeout":        {}, // only an external primary gets another one than replicationTimeout
	"wal_retrieve_retry_interval": {}, // a standby retries as often as if its keeper woke it
}

// settings returns the parameters in the configuration files.
func settings(c conf.Config) map[string]string {
	out := map[string]string{}
	maps.Copy(out, c.Parameters)
	if c.Recovery != nil {
		maps.Copy(out, c.Recovery.Parameters())
	}
	return out
}

// checkModeled returns an error if PostgreSQL might act on c in a way that the model doesn't.
func checkModeled(c conf.Config) error {
	if c.Recovery != nil && !c.Recovery.Standby {
		return errors.New("pgtest doesn't model recovery.signal")
	}

	all := settings(c)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		p, known := parameters[name]
		if !known || (p.values != nil && !p.values.MatchString(all[name])) {
			return fmt.Errorf("pgtest doesn't model %s = %q; see its settings.go", name, all[name])
		}
	}
	return nil
}

// requireModeled is checkModeled, but also reports the error to the Watcher, because a keeper would only retry.
func (i *Instance) requireModeled(c conf.Config) error {
	err := checkModeled(c)
	if err != nil {
		i.world.opts.Watcher.Failed(err)
	}
	return err
}

// pendingRestart reports whether a reload has changed a parameter that requires a restart.
func (srv *server) pendingRestart() bool {
	loaded := settings(srv.config)
	for name, p := range parameters {
		if p.restartOnly && cmp.Or(loaded[name], p.defaultValue) != cmp.Or(srv.started[name], p.defaultValue) {
			return true
		}
	}
	return false
}

// limits returns the values of cluster.StandbyLimits in a server that was started with these settings.
func limits(started map[string]string) map[string]int {
	values := map[string]int{}
	for _, limit := range cluster.StandbyLimits() {
		values[limit.Name] = cluster.LimitDefault(limit.Name, 15)
		if value, err := strconv.Atoi(started[limit.Name]); err == nil {
			values[limit.Name] = value
		}
	}
	return values
}
