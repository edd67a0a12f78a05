package reconcile

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

const syncNames = "synchronous_standby_names"

// Setup is what the keeper was started with.
type Setup struct {
	DataDir                string
	ListenAddress, Port    string
	AdvertiseAddress       string
	Superuser, Replication conf.HBALogin
	// Passfile holds the replication password for a standby's own connection;
	// "" with trust.
	Passfile string
	// TLS secures that connection. Where it is required, so it is of others.
	TLS conf.TLS
	// Libpq is the library that makes that connection.
	Libpq conf.Libpq
}

// Config returns the configuration of the db's instance in mode. usersKeptOut admits no
// roles but stolon's own.
func (in Input) Config(db *cluster.DB, mode Mode, usersKeptOut bool) conf.Config {
	set := in.Data.Cluster.Spec.Settings()
	names := in.standbySyncNames()
	if mode == Primary {
		names = in.primarySyncNames(db)
	}
	params, _ := conf.Parameters(in.parameters(db, set, names))
	if mode != Primary {
		in.keepNeededLimits(params)
	}
	if in.hasNoWALSource(db, mode) {
		params[retryInterval] = longRetry
	}
	if _, asked := params[applyDelay]; asked && in.isAwaited(db) {
		params[applyDelay] = "0"
	}
	if st := in.switchoverOf(db); mode == Primary && st != nil && st.Phase != cluster.RollingBack && in.Own.MajorVersion >= sendersEndMajor {
		params["wal_sender_shutdown_timeout"] = sendersEnd
	}
	if in.syncsSlots() {
		in.syncSlots(params, db, mode)
	}
	c := conf.Config{Parameters: params, HBA: in.hba(db, set, usersKeptOut, in.usersMethod(params))}
	switch mode {
	case Standby:
		c.Recovery = in.follow(db)
	case Parked:
		// Not "latest": a parked master must not move to a timeline that a
		// leftover history file tells of.
		c.Recovery = &conf.Recovery{Standby: true, TargetTimeline: "current"}
	}
	return c
}

const (
	// sendersEnd is how long an instance that is stopped for a switchover waits for the
	// standbys to have everything: no longer than the leader does (doc/protocol.md W3).
	sendersEnd = "5s"
	// sendersEndMajor is the first version that can be told.
	sendersEndMajor = 19
)

const (
	retryInterval = "wal_retrieve_retry_interval"
	// longRetry is that of an instance that has no source of WAL: PostgreSQL
	// logs each look for some. A reload or a promotion ends the pause.
	longRetry = "10s"
)

// hasNoWALSource reports whether the db, running in mode, finds no WAL anywhere as long
// as the cluster data stays as it is, and the user hasn't said how often it looks.
func (in Input) hasNoWALSource(db *cluster.DB, mode Mode) bool {
	if _, asked := db.Spec.PGParameters[retryInterval]; asked || mode != in.mode(db) {
		return false // mode differs while it is promoted
	}
	if mode == Parked {
		return true
	}
	f := db.Spec.FollowConfig
	return mode == Standby && in.Seen.WithoutReceiver && f != nil && in.Data.DBs[f.DBUID] != nil && !in.Data.DBs[f.DBUID].Status.Healthy
}

const applyDelay = "recovery_min_apply_delay"

// isAwaited reports whether commits wait for the standby, or an election does, and it
// replays what it had when it was started. Before it has done that it neither streams nor
// reports whether its data is complete, so it must not take its time on purpose.
func (in Input) isAwaited(db *cluster.DB) bool {
	master := in.Data.Master()
	return in.Seen.Recovering && master != nil && slices.Contains(master.Spec.SynchronousStandbys, db.UID)
}

// withoutNeedlessRestart returns config with the present values of what isn't worth a restart:
// recovery_target_timeline, which a primary has no use for.
func (in Input) withoutNeedlessRestart(config conf.Config) conf.Config {
	target := in.Seen.TargetTimeline
	switch {
	case target == "":
	case config.Recovery != nil:
		r := *config.Recovery
		r.TargetTimeline = target
		config.Recovery = &r
	default:
		config.Parameters["recovery_target_timeline"] = target
	}
	return config
}

// Ignored lists the user's parameters that are not given to PostgreSQL.
func (in Input) Ignored(db *cluster.DB) []conf.Warning {
	set := in.Data.Cluster.Spec.Settings()
	_, warnings := conf.Parameters(in.parameters(db, set, ""))
	if set.SyncLogicalSlots && in.Own.MajorVersion != 0 && in.Own.MajorVersion < slotSyncMajor {
		warnings = append(warnings, conf.Warning{Parameter: "syncLogicalSlots", Reason: fmt.Sprintf(
			"PostgreSQL %d loses its logical slots at a failover; %d and later can keep them", in.Own.MajorVersion, slotSyncMajor)})
	}
	return warnings
}

func (in Input) parameters(db *cluster.DB, set cluster.Settings, names string) conf.ParametersInput {
	p := conf.ParametersInput{
		User:                 db.Spec.PGParameters,
		ListenAddress:        in.Own.ListenAddress,
		Port:                 in.Own.Port,
		MaxStandbys:          db.Spec.MaxStandbys,
		AdditionalWalSenders: db.Spec.AdditionalWalSenders,
		UsePgrewind:          db.Spec.UsePgrewind,
		Synchronous:          set.Synchronous(),
		SyncNames:            names,
		Major:                in.Own.MajorVersion,
		Refused:              in.Own.Refused.Parameters,
		Accepted:             in.Own.Accepted,
		Before:               in.Own.Refused.Before(db),
	}
	if db.Spec.IncludePreviousConfig && in.Own.State.UID == db.UID { // else they are another db's
		p.Previous = in.Own.State.InitPGParameters
	}
	return p
}

// standbySyncNames returns the list that a standby runs with, so that it has it from
// its first moment as a primary (doc/protocol.md K5).
func (in Input) standbySyncNames() string {
	if in.Data.Cluster.Spec.Settings().Synchronous() {
		return conf.FakeStandby
	}
	return ""
}

func (in Input) follow(db *cluster.DB) *conf.Recovery {
	r := &conf.Recovery{Standby: true, TargetTimeline: "latest", PrimarySlotName: conf.SlotName(db.UID)}
	f := db.Spec.FollowConfig
	if external(db) {
		return externalRecovery(f)
	}
	if f == nil || in.Data.DBs[f.DBUID] == nil {
		return r
	}
	followed := in.Data.DBs[f.DBUID]
	if followed.Status.ListenAddress == "" {
		return r // without a host it would be this very instance
	}
	primary := in.upstream(followed, conf.ApplicationName(db.UID))
	if in.syncsSlots() {
		primary.Database = conf.SyncDatabase
	}
	r.PrimaryConninfo = primary.Conninfo()
	return r
}

// external reports whether the db follows a primary outside of this cluster.
func external(db *cluster.DB) bool {
	f := db.Spec.FollowConfig
	return f != nil && f.Type == cluster.FollowExternal
}

// externalRecovery returns how a primary outside is followed: by a connection, from its
// archive, or both.
func externalRecovery(f *cluster.FollowConfig) *conf.Recovery {
	r := &conf.Recovery{Standby: true, TargetTimeline: "latest"}
	if s := f.StandbySettings; s != nil {
		r.PrimaryConninfo, r.PrimarySlotName, r.MinApplyDelay = s.PrimaryConninfo, s.PrimarySlotName, s.RecoveryMinApplyDelay
	}
	if a := f.ArchiveRecoverySettings; a != nil {
		r.RestoreCommand = &a.RestoreCommand
	}
	return r
}

// usersMethod returns how users are asked for a password where the cluster spec doesn't say:
// not by md5 in a cluster that never stored a password so.
func (in Input) usersMethod(params map[string]string) string {
	stored := params["password_encryption"]
	if in.Own.Scram && (stored == "scram-sha-256" || stored == "" && in.Own.MajorVersion >= scramMajor) {
		return "scram-sha-256"
	}
	return ""
}

// scramMajor is the first version that stores passwords as SCRAM by default.
const scramMajor = 14

func (in Input) hba(db *cluster.DB, set cluster.Settings, usersKeptOut bool, usersMethod string) []string {
	h := conf.HBAInput{
		Superuser:    in.Own.Superuser,
		Replication:  in.Own.Replication,
		TLSOnly:      in.Own.TLS.Required(),
		Strict:       set.DefaultSUReplAccessMode == cluster.AccessStrict,
		UsersKeptOut: usersKeptOut,
		Users:        in.userHBA(db),
		UsersMethod:  usersMethod,
		SlotSync:     in.syncsSlots(),
	}
	if in.servesOthers(db) {
		for _, uid := range cluster.SortedKeys(in.Data.DBs) {
			if other := in.Data.DBs[uid]; uid != db.UID && other.Status.ListenAddress != "" {
				h.Others = append(h.Others, other.Status.ListenAddress)
			}
		}
		slices.Sort(h.Others)
	}
	return conf.HBA(h)
}

func equalConfig(a, b conf.Config) bool {
	if !maps.Equal(a.Parameters, b.Parameters) || !slices.Equal(a.HBA, b.HBA) || (a.Recovery == nil) != (b.Recovery == nil) {
		return false
	}
	return a.Recovery == nil || maps.Equal(a.Recovery.Parameters(), b.Recovery.Parameters())
}

// forPrimary returns config without what a primary has no use for.
func forPrimary(config conf.Config) conf.Config {
	config.Recovery = nil
	config.Parameters = maps.Clone(config.Parameters)
	delete(config.Parameters, "recovery_target_timeline") // see withoutNeedlessRestart
	delete(config.Parameters, retryInterval)
	return config
}

// whatDiffers returns the names of what changed, never values: they may be secrets.
func whatDiffers(a, b conf.Config) string {
	var out []string
	out = append(out, conf.Changed(a.Parameters, b.Parameters)...)
	if !slices.Equal(a.HBA, b.HBA) {
		out = append(out, "pg_hba")
	}
	switch {
	case (a.Recovery == nil) != (b.Recovery == nil):
		out = append(out, "recovery settings")
	case a.Recovery != nil:
		out = append(out, conf.Changed(a.Recovery.Parameters(), b.Recovery.Parameters())...)
	}
	return strings.Join(out, ", ")
}

// Limits are the settings, with PostgreSQL's defaults, that a standby must not
// have lower than its primary: it would refuse to start.
var Limits = map[string]int{
	"max_connections": 100, "max_worker_processes": 8, "max_wal_senders": 10, "max_prepared_transactions": 0, "max_locks_per_transaction": 64,
}

// keepNeededLimits keeps a standby's limits from falling below what it needs: they
// follow its primary's down once it has replayed that these are lower.
func (in Input) keepNeededLimits(params map[string]string) {
	for name := range Limits {
		floor := in.floor(name)
		if want, told := limitValue(params, name); told && want < floor {
			params[name] = strconv.Itoa(floor)
		}
	}
}

// floor is what the standby needs of one of Limits: 0 when that isn't known.
func (in Input) floor(name string) int {
	if n, ok := in.Seen.Needed[name]; ok {
		return n
	}
	if in.Own.Applied == nil {
		return 0
	}
	n, _ := limitValue(in.Own.Applied.Parameters, name)
	return n
}

// Lowers reports whether what a standby needs (Seen.Needed) has a say in its configuration:
// one of Limits is to be lower than it was, or that isn't known.
func (in Input) Lowers() bool {
	if in.Data == nil {
		return false
	}
	db := in.Data.DBOf(in.Own.KeeperUID)
	if !in.Seen.StandbySignal {
		// It ran as a primary, and what it was configured with may have waited for a restart.
		return db != nil && !in.Seen.Running && in.mode(db) != Primary
	}
	if db == nil || in.Own.Applied == nil {
		return db != nil
	}
	params, _ := conf.Parameters(in.parameters(db, in.Data.Cluster.Spec.Settings(), ""))
	for name := range Limits {
		want, ok := limitValue(params, name)
		if now, _ := limitValue(in.Own.Applied.Parameters, name); ok && want < now {
			return true
		}
	}
	return false
}

// limitValue returns the value of one of Limits in params; 0 and false when that is
// no number.
func limitValue(params map[string]string, name string) (int, bool) {
	text, ok := params[name]
	if !ok {
		return Limits[name], true
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		return 0, false // Atoi returns the nearest one of a number that is too large
	}
	return n, true
}
