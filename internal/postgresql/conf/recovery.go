package conf

import (
	"cmp"
	"strconv"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

const (
	// RestoreCommand is the name of that parameter.
	RestoreCommand = "restore_command"
	// NoArchive is the restore_command of an archive that has no files.
	NoArchive = "false"
	// RestoreCommandReloadMajor is the first version in which a change of restore_command needs no restart.
	RestoreCommandReloadMajor = 14
)

// The keeper offers a segment that it has fetched and validated to PostgreSQL by a hard link in FetchedWALDir. The name
// of the link ends with the checksum that the file in pg_wal had before the validation (protocol.md K26).
const (
	// FetchedWALDir is relative to the data directory. A base backup omits the subdirectories of pg_wal (sendDir in
	// basebackup.c).
	FetchedWALDir = "pg_wal/stolon-restored"
	// LocalChecksumCommand is the shell command that prints that checksum for the segment %f.
	LocalChecksumCommand = "test ! -e pg_wal/%f && echo none || cksum <pg_wal/%f"
	// FetchedWALCommand is the restore_command that takes an offered segment. PostgreSQL runs it only while there is no
	// WAL receiver, so the checksum stays valid until the segment is installed (WaitForWALToBecomeAvailable in
	// xlogrecovery.c). Any failure has the status 1, because PostgreSQL would exit at a status above 125
	// (RestoreArchivedFile in xlogarchive.c).
	FetchedWALCommand = "test -e " + FetchedWALDir + "/%f && " +
		`mv "` + FetchedWALDir + "/%f.$(" + LocalChecksumCommand + `)" %p 2>/dev/null || exit 1`
)

// Followed returns the DB that db follows, or nil if it follows none or that DB doesn't exist.
func Followed(cd *cluster.ClusterData, db *cluster.DB) *cluster.DB {
	if db.Spec.FollowConfig == nil {
		return nil
	}
	return cd.DBs[db.Spec.FollowConfig.DBUID]
}

// FollowsExternal reports whether db follows a primary outside of the cluster.
func FollowsExternal(db *cluster.DB) bool {
	follow := db.Spec.FollowConfig
	return follow != nil && follow.Type == cluster.FollowExternal
}

// ServesStandbyCluster reports whether db follows the external primary of a cluster that is not to be promoted. Such a
// DB is useless unless it accepts connections.
func ServesStandbyCluster(cd *cluster.ClusterData, db *cluster.DB) bool {
	return FollowsExternal(db) && cd.Cluster.Spec.Settings().Role == cluster.RoleStandby
}

// MissingWALCommand returns the restore_command that the keeper runs if the standby can't stream, or "" if there is
// none, or if PostgreSQL runs it.
func (r Renderer) MissingWALCommand() string {
	if r.followsArchive() {
		return ""
	}
	return cmp.Or(r.externalRestoreCommand(), r.userRestoreCommand())
}

// externalRestoreCommand returns the restoreCommand of standbyConfig if the DB leads a standby cluster, or "".
func (r Renderer) externalRestoreCommand() string {
	if !FollowsExternal(r.DB) || r.DB.Spec.FollowConfig.ArchiveRecoverySettings == nil {
		return ""
	}
	return r.DB.Spec.FollowConfig.ArchiveRecoverySettings.RestoreCommand
}

// userRestoreCommand returns the restore_command of pgParameters, or "".
func (r Renderer) userRestoreCommand() string {
	return DesiredParameters(r.DB, r.InitParameters)[RestoreCommand]
}

// followsArchive reports whether PostgreSQL itself runs the restoreCommand of a standby cluster. It does so if the
// archive is the sole source of WAL, unless that blocks a promotion (protocol.md K33).
func (r Renderer) followsArchive() bool {
	isSoleSource := FollowsExternal(r.DB) && r.DB.Spec.FollowConfig.StandbySettings.Conninfo() == ""
	blocksPromotion := r.RestoreStalled && !ServesStandbyCluster(r.Data, r.DB)
	return isSoleSource && !blocksPromotion
}

// recovery returns the recovery settings for the mode, or nil for a primary.
func (r Renderer) recovery(mode Mode) *Recovery {
	switch {
	case mode == Primary:
		return nil
	case mode == Parked:
		return r.parkedRecovery()
	case FollowsExternal(r.DB):
		return r.externalRecovery()
	}

	recovery := &Recovery{Standby: true, TargetTimeline: "latest", PrimarySlotName: SlotName(r.DB.UID)}
	recovery.InstallsFetchedWAL = r.MissingWALCommand() != ""
	followed := Followed(r.Data, r.DB)
	if followed == nil || followed.Status.ListenAddress == "" {
		return recovery // without a host, the standby would connect to itself
	}
	if r.AwaitsFork {
		return recovery
	}

	primary := r.upstream(followed, ApplicationName(r.DB.UID))
	if r.syncsSlots() {
		primary.Database = SyncDatabase
	}
	recovery.PrimaryConninfo = primary.Conninfo()
	return recovery
}

// parkedRecovery returns the settings for replaying all local WAL, up to the last timeline that the data has followed
// (protocol.md K28). "current" is the timeline in pg_control, which may be an earlier one. "latest" may be one of
// which only a history file is left over.
func (r Renderer) parkedRecovery() *Recovery {
	if r.PromotesFromArchive { // the archive may have later timelines (protocol.md K22)
		return &Recovery{Standby: true, TargetTimeline: "latest", InstallsFetchedWAL: true}
	}

	recovery := &Recovery{Standby: true, TargetTimeline: "current"}
	if later := r.Instance.LaterTimeline; later != 0 {
		recovery.TargetTimeline = strconv.FormatUint(later, 10)
	}
	return recovery
}

// keepFetchedWALCommand makes config neither add nor remove FetchedWALCommand, if that would require a restart.
func (r Renderer) keepFetchedWALCommand(config Config) {
	if major := r.Instance.MajorVersion; major == 0 || major >= RestoreCommandReloadMajor {
		return
	}

	var current string
	switch {
	case len(r.Instance.FileParameters) > 0:
		current = r.Instance.FileParameters[RestoreCommand]
	case r.Applied != nil && r.Applied.Recovery != nil: // the instance accepts no connections yet
		current = r.Applied.Recovery.restoreCommand()
	}

	if config.Recovery != nil {
		config.Recovery.InstallsFetchedWAL = current == FetchedWALCommand
	} else if current == FetchedWALCommand {
		config.Parameters[RestoreCommand] = current
	}
}

// upstream returns the connection over which the instance streams from another DB.
func (r Renderer) upstream(from *cluster.DB, applicationName string) Upstream {
	login := r.Setup.Replication
	login.Password = "" // the password is in the password file
	return Upstream{
		Host:            from.Status.ListenAddress,
		Port:            from.Status.Port,
		Login:           login,
		Passfile:        r.Setup.Passfile(),
		ApplicationName: applicationName,
		Libpq:           r.Setup.Libpq,
	}
}

// externalRecovery returns the settings for following a primary outside of the cluster: by streaming if there is a
// connection string, and otherwise from its archive.
func (r Renderer) externalRecovery() *Recovery {
	follow := r.DB.Spec.FollowConfig
	recovery := &Recovery{Standby: true, TargetTimeline: "latest", InstallsFetchedWAL: r.MissingWALCommand() != ""}
	if s := follow.StandbySettings; s != nil {
		recovery.PrimaryConninfo, recovery.Passfile = SplitPassword(s.PrimaryConninfo)
		if recovery.Passfile != "" {
			recovery.PrimaryConninfo = r.Setup.Libpq.preferPassfile(recovery.PrimaryConninfo)
		}
		recovery.PrimarySlotName = s.PrimarySlotName
		recovery.MinApplyDelay = s.RecoveryMinApplyDelay
	}
	if r.followsArchive() {
		recovery.RestoreCommand = r.externalRestoreCommand()
	}
	return recovery
}

// RenderForCatchUp returns the configuration with which an elected standby streams from peer until its promotion. It
// uses no replication slot, because the peer has no slot for this standby.
func (r Renderer) RenderForCatchUp(peer *cluster.DB) Config {
	config := r.RenderForReload(Parked, AllUsers)
	config.Recovery.PrimaryConninfo = r.upstream(peer, CatchUpApplicationName).Conninfo()
	return config
}

// RenderForResync returns the configuration for a standby that was restored from a backup, as resyncConfig specifies.
// With it, the standby recovers up to the followed DB, which is on the given timeline. The data is not verified yet, so
// the standby admits no users and can't confirm commits.
func (r Renderer) RenderForResync(timeline uint64) Config {
	config := r.Render(Standby, InternalOnly)
	config.Recovery.PrimaryConninfo = r.upstream(Followed(r.Data, r.DB), CatchUpApplicationName).Conninfo()
	config.Recovery.RestoreCommand = r.Data.Cluster.Spec.ResyncConfig.RestoreCommand
	config.Recovery.TargetTimeline = strconv.FormatUint(timeline, 10) // the archive's latest may be another cluster's
	disableApplyDelay(config.Parameters)
	return SuspendArchiving(config)
}

// RenderForRestore returns the configuration with which a restored backup recovers. The DB must have a PITRConfig.
func (r Renderer) RenderForRestore() (Mode, Config) {
	pitr := r.DB.Spec.PITRConfig
	var command string
	if archive := pitr.ArchiveRecoverySettings; archive != nil {
		command = archive.RestoreCommand
	}
	command = cmp.Or(r.externalRestoreCommand(), command, r.userRestoreCommand())

	if FollowsExternal(r.DB) {
		config := r.Render(Standby, InternalOnly)
		config.Recovery.RestoreCommand = command
		return Standby, config
	}

	config := r.Render(Primary, InternalOnly)
	config.Recovery = targetRecovery(pitr.RecoveryTargetSettings)
	config.Recovery.RestoreCommand = cmp.Or(command, NoArchive) // required even if the backup includes its WAL
	// Without hot standby, recovery doesn't pause at settings that are lower than those of the backup's server, and
	// the first accepted connection shows that recovery has finished.
	config.Parameters["hot_standby"] = "off"
	return Primary, config
}

// targetRecovery returns the settings for the target of a point-in-time recovery, which may be nil.
func targetRecovery(target *cluster.RecoveryTargetSettings) *Recovery {
	recovery := &Recovery{TargetTimeline: "latest"}
	if target == nil {
		return recovery
	}
	if target.RecoveryTargetTimeline != "" {
		recovery.TargetTimeline = target.RecoveryTargetTimeline
	}

	recovery.Target = map[string]string{}
	for name, value := range map[string]string{
		"recovery_target":      target.RecoveryTarget,
		"recovery_target_lsn":  target.RecoveryTargetLsn,
		"recovery_target_name": target.RecoveryTargetName,
		"recovery_target_time": target.RecoveryTargetTime,
		"recovery_target_xid":  target.RecoveryTargetXid,
	} {
		if value != "" {
			recovery.Target[name] = value
		}
	}
	return recovery
}

// LoginSource returns where db tests its logins at the followed DB.
func LoginSource(db, followed *cluster.DB) postgresql.Source {
	return postgresql.Source{
		Host:            followed.Status.ListenAddress,
		Port:            followed.Status.Port,
		ApplicationName: LoginApplicationName(db.UID),
	}
}
