package conf

import (
	"maps"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// Parameters that several packages refer to.
const (
	SyncStandbyNames = "synchronous_standby_names"
	RetryInterval    = "wal_retrieve_retry_interval"
	TargetTimeline   = "recovery_target_timeline"
	// ReadLease is the commit guard's parameter for directClients (protocol.md L9).
	ReadLease = "stolon.read_lease"

	applyDelay = "recovery_min_apply_delay"
)

const (
	// SlowRetry is the RetryInterval of an instance that has no source of WAL. PostgreSQL logs each attempt to retrieve
	// WAL. A reload or a promotion interrupts the wait.
	SlowRetry = "10s"

	// senderShutdownTimeout is how long an instance that is stopped for a switchover waits for its standbys. The
	// instance should not wait longer than the leading sentinel does.
	senderShutdownTimeout = "5s"
	// senderShutdownMajor is the first version that has wal_sender_shutdown_timeout.
	senderShutdownMajor = 19
)

// Mode is the role in which an instance runs.
type Mode string

// The modes of an instance.
const (
	Primary Mode = "primary"
	Standby Mode = "standby"
	// Parked is a standby that follows no DB: a replaced master whose DB has not been removed yet, or an elected
	// standby before its promotion. It reports its position and can be elected (protocol.md K4).
	Parked Mode = "parked"
)

// ModeOf returns the mode that the cluster data assigns to db.
func ModeOf(cd *cluster.ClusterData, db *cluster.DB) Mode {
	switch {
	case db.Spec.Role != cluster.RoleMaster:
		return Standby
	case cd.Cluster.Status.Master == db.UID:
		return Primary
	default:
		return Parked
	}
}

// Access says which roles pg_hba.conf admits.
type Access int

// The levels of access.
const (
	AllUsers Access = iota
	// InternalOnly admits only stolon's superuser and replication role.
	InternalOnly
)

// Setup holds the keeper's command-line settings that affect the instance.
type Setup struct {
	// DataDir is an absolute path. PostgreSQL's data directory is DataDir/postgres.
	DataDir string
	// ListenAddress and Port are PostgreSQL's listen_addresses and port.
	ListenAddress, Port string
	// AdvertiseAddress and AdvertisePort are where other processes reach the instance.
	AdvertiseAddress, AdvertisePort string
	// Superuser and Replication have the passwords with which the keeper was started. If their connections require
	// TLS, pg_hba.conf requires it of other instances too.
	Superuser, Replication postgresql.Login
	// Libpq describes the client library of the WAL receiver.
	Libpq Libpq
}

// PassfileName is the name of the WAL receiver's password file in Setup.DataDir.
const PassfileName = "replication.pgpass"

// Passfile returns the path of the WAL receiver's password file, or "" if it needs no password.
func (s Setup) Passfile() string {
	if s.Replication.Password == "" {
		return ""
	}
	return s.DataDir + "/" + PassfileName
}

// Renderer renders the configuration of one DB.
type Renderer struct {
	Data *cluster.ClusterData
	DB   *cluster.DB
	// Switchover is the switchover in which DB hands the master role over, or nil.
	Switchover *cluster.Switchover
	Setup      Setup

	Instance postgresql.Observation
	// Timeline is the latest timeline that the data is on, or that its promotion created.
	Timeline uint64
	// NoReceiverForLong reports that a standby has had no WAL receiver for a long time.
	NoReceiverForLong bool
	// AwaitsFork reports that a standby must not connect to the followed DB before its promotion (protocol.md K25).
	AwaitsFork bool
	// PromotesFromArchive reports that the keeper restores the archive of a standby cluster before the DB's promotion.
	PromotesFromArchive bool
	// RestoreStalled reports that recovery with the user's restore_command has stalled before the first sample.
	RestoreStalled bool
	// CrashedAsPrimary reports that the data has crashed as a primary. Its WAL may end with the checkpoints of its
	// recovery.
	CrashedAsPrimary bool
	// InitParameters are the parameters that the DB's data had when it was initialized or adopted.
	InitParameters map[string]string

	// Applied is the configuration of the running instance, or nil if it is unknown.
	Applied  *Applied
	LastGood LastGood
	Rejected Rejected
	// RunningHBA is the pgHBA with which the instance runs, or nil if that is unknown.
	RunningHBA *UserHBA
	// IdentErrors has PostgreSQL's verdicts on the regular expressions of pgIdent.
	IdentErrors PatternErrors
}

// TokenParameter is the parameter by which the master of a demoted cluster confirms its token (protocol.md W6).
const TokenParameter = "stolon.demotion_token"

const processTitle = "update_process_title"

// Render returns the configuration with which the instance starts in the given mode. The caller may modify it.
func (r Renderer) Render(mode Mode, access Access) Config {
	params, _ := r.baseParameters(r.SyncNames(mode))
	if mode != Primary {
		r.raiseToStandbyMinimums(params)
	}
	if _, isSet := params[processTitle]; isSet && mode != Primary {
		params[processTitle] = "on" // titles show the state of a standby that accepts no connections
	}
	if _, isSet := params["wal_receiver_timeout"]; !isSet && mode == Standby && FollowsExternal(r.DB) {
		params["wal_receiver_timeout"] = externalReceiverTimeout
	}
	if r.hasNoWALSource(mode) {
		params[RetryInterval] = SlowRetry
	}
	// A promotion, and the search for the end of the WAL before a resync, wait until all WAL is replayed.
	if awaitsEndOfWAL := mode == Parked && ModeOf(r.Data, r.DB) != Parked; awaitsEndOfWAL || r.blocksCommits() {
		disableApplyDelay(params)
	}
	if mode == Primary && r.isSwitchoverSource() && r.Instance.MajorVersion >= senderShutdownMajor {
		params["wal_sender_shutdown_timeout"] = senderShutdownTimeout
	}
	if demotion := r.Data.Cluster.Demoted(); demotion != nil && FollowsExternal(r.DB) {
		params[TokenParameter] = demotion.Token.String()
	}
	if r.settings().DirectClients { // a standby has it too, so that it is in force from the moment of a promotion
		params[ReadLease] = "on"
	}
	delete(params, RestoreCommand) // only Recovery sets it (protocol.md K33)
	if r.syncsSlots() {
		r.addSlotSync(params, mode)
	}

	hba := r.hba(access, params)
	if mode == Parked && r.CrashedAsPrimary { // a standby that received those checkpoints would diverge (protocol.md K34)
		hba = slices.Insert(hba, 0, RejectStandbys)
	}

	// The recovery in single-user mode ends with a clean shutdown, but the WAL from before the crash stays as it is.
	config := Config{
		Parameters: params, HBA: hba, Ident: r.ident(), Recovery: r.recovery(mode), KeepsHints: r.CrashedAsPrimary,
	}
	config.Common = r.commonValues()
	config.HasNewLibraries = len(r.LastGood.newLibraries(config)) > 0
	config.DropsSyncedSlots = r.dropsSyncedSlots(mode)
	return config
}

// RenderForReload is like Render, but keeps the instance's recovery_target_timeline. A change would require a restart,
// and a primary ignores the parameter. For the same reason, FetchedWALCommand is neither added nor removed in
// PostgreSQL 13.
func (r Renderer) RenderForReload(mode Mode, access Access) Config {
	config := r.Render(mode, access)
	r.keepFetchedWALCommand(config)
	r.omitUnknownNames(config)

	target := r.Instance.FileParameters[TargetTimeline]
	if target == "" && r.Applied != nil && r.Applied.Recovery != nil && mode == Parked {
		target = r.Applied.Recovery.TargetTimeline // the instance accepts no connections yet
	}
	switch {
	case target == "":
	case config.Recovery != nil:
		config.Recovery.TargetTimeline = target
	default:
		config.Parameters[TargetTimeline] = target
	}
	return config
}

// Warnings lists the user's settings that PostgreSQL doesn't get.
func (r Renderer) Warnings() []Warning {
	_, warnings := r.baseParameters("")
	return warnings
}

func (r Renderer) settings() cluster.Settings { return r.Data.Cluster.Spec.Settings() }

// baseParameters returns the parameters that don't depend on the mode, with fallbacks for those that PostgreSQL has
// rejected.
func (r Renderer) baseParameters(syncNames string) (map[string]string, []Warning) {
	user, rejected := r.userParameters()

	params, ignored := Parameters(ParametersInput{
		User:            user,
		ListenAddress:   r.Setup.ListenAddress,
		Port:            r.Setup.Port,
		RestartSettings: r.DB.Spec.RestartSettings(),
		Synchronous:     r.settings().Synchronous(),
		SyncNames:       syncNames,
		Major:           r.Instance.MajorVersion,
	})
	r.LastGood.revert(params, r.DB)
	return params, append(ignored, rejected...)
}

// DesiredParameters returns the parameters that users want db to have: those of its spec, on top of those that its
// data was initialized with if the spec includes them.
func DesiredParameters(db *cluster.DB, initParameters map[string]string) map[string]string {
	desired := map[string]string{}
	if db.Spec.IncludePreviousConfig {
		maps.Copy(desired, initParameters)
	}
	maps.Copy(desired, db.Spec.PGParameters)
	return desired
}

// CommonParameters returns DesiredParameters without the keeper's own values.
func CommonParameters(cd *cluster.ClusterData, db *cluster.DB, initParameters map[string]string) map[string]string {
	spec := *db.Spec
	spec.PGParameters = cd.Cluster.Spec.Settings().PGParameters
	return DesiredParameters(&cluster.DB{Spec: &spec}, initParameters)
}

// commonValues returns Config.Common.
func (r Renderer) commonValues() map[string]string {
	own := r.Data.Cluster.Spec.Keepers[r.DB.Spec.KeeperUID].PGParameters
	if len(own) == 0 {
		return nil
	}

	values, common := map[string]string{}, CommonParameters(r.Data, r.DB, r.InitParameters)
	for name := range own {
		if name = strings.ToLower(name); cluster.IsKeeperParameter(name) {
			values[name] = common[name]
		}
	}
	return values
}

// hasNoWALSource reports whether the instance can't get WAL until the cluster data changes. It is false if the user
// has set RetryInterval.
func (r Renderer) hasNoWALSource(mode Mode) bool {
	if _, isSet := r.DB.Spec.PGParameters[RetryInterval]; isSet {
		return false
	}
	if mode != ModeOf(r.Data, r.DB) {
		return false // the DB is about to be promoted, or is being provisioned
	}

	switch mode {
	case Parked:
		return true
	case Standby:
		followed := Followed(r.Data, r.DB)
		return r.NoReceiverForLong && followed != nil && !followed.Status.Healthy
	default:
		return false
	}
}

// blocksCommits reports whether commits or an election wait for the DB's replay. Until replay has reached the end of
// the local WAL, a standby neither starts to stream nor reports whether its data is complete (protocol.md K21).
func (r Renderer) blocksCommits() bool {
	receiverDown := r.Instance.Queried && !r.Instance.Primary && !r.Instance.ReceiverUp
	return (r.Instance.Recovering || receiverDown || r.Instance.LockedWithoutReceiver) && CommitsNeed(r.Data, r.DB)
}

// CommitsNeed reports whether db is a synchronous standby, or the master has too few healthy synchronous standbys.
func CommitsNeed(cd *cluster.ClusterData, db *cluster.DB) bool {
	master := cd.Master()
	if master == nil {
		return false
	}
	if master.Lists(db.UID) {
		return true
	}
	if !master.Spec.SynchronousReplication || !slices.Contains(master.Spec.Followers, db.UID) {
		return false
	}

	healthy := 0
	for _, uid := range master.Spec.SynchronousStandbys {
		if standby := cd.DBs[uid]; standby != nil && standby.Status.Healthy {
			healthy++
		}
	}
	return healthy < int(cd.Cluster.Spec.Settings().MinSynchronousStandbys)
}

func (r Renderer) isSwitchoverSource() bool {
	return r.Switchover != nil && r.Switchover.Phase != cluster.RollingBack
}

func disableApplyDelay(params map[string]string) {
	if _, isSet := params[applyDelay]; isSet {
		params[applyDelay] = "0"
	}
}
