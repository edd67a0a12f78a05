package reconcile

import (
	"fmt"
	"maps"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
)

// adopt takes the data that is here as the db's. Nothing of it is replaced.
func (in Input) adopt(db *cluster.DB) Step {
	why := Because(event.ExistingData, db.UID)
	if !in.Seen.Initialized {
		return in.stopIfRunning(why, Refuse{Reason: Because(event.NoExistingData, in.Own.DataDir)})
	}
	if in.Seen.Running {
		return Stop{why}
	}
	mode := in.mode(db)
	if mode == Primary && in.Seen.StandbySignal {
		mode = Parked // to be promoted
	}
	run := Run{DB: db, Mode: mode, Config: in.Config(db, mode, true)}
	if external(db) {
		run.ForeignArchive, run.Config = true, withoutArchive(db, run.Config)
	}
	return Adopt{why, run}
}

// restore makes the db's data from a backup and lets it recover to the target.
func (in Input) restore(db *cluster.DB) Step {
	why := Because(event.FromBackup, db.UID)
	if db.Spec.PITRConfig == nil {
		return in.stopIfRunning(why, Refuse{Reason: Because(event.NoPITRConfig)})
	}
	if in.Seen.Running {
		return Stop{why}
	}
	if external(db) {
		config := in.Config(db, Standby, true)
		if a := db.Spec.PITRConfig.ArchiveRecoverySettings; a != nil && config.Recovery.RestoreCommand == nil {
			config.Recovery.RestoreCommand = &a.RestoreCommand
		}
		return Restore{why, Run{DB: db, Mode: Standby, Config: withoutArchive(db, config), ForeignArchive: true}}
	}
	config := in.Config(db, Primary, true)
	config.Recovery = recovery(db.Spec.PITRConfig)
	if config.Recovery.RestoreCommand == nil && config.Parameters["restore_command"] == "" {
		// PostgreSQL insists on one. The backup has its WAL with it, then.
		config.Recovery.RestoreCommand = new(string)
		*config.Recovery.RestoreCommand = noArchive
	}
	// While it is off, recovery doesn't stop at settings that are lower than
	// those of the server that the backup is of; and connections mean that
	// recovery is over.
	config.Parameters["hot_standby"] = "off"
	return Restore{why, Run{DB: db, Mode: Primary, Config: withoutArchive(db, config), ForeignArchive: true}}
}

// recovery returns how far a restored backup recovers, and from where.
func recovery(c *cluster.PITRConfig) *conf.Recovery {
	r := &conf.Recovery{TargetTimeline: "latest"}
	if a := c.ArchiveRecoverySettings; a != nil {
		r.RestoreCommand = &a.RestoreCommand
	}
	t := c.RecoveryTargetSettings
	if t == nil {
		return r
	}
	if t.RecoveryTargetTimeline != "" {
		r.TargetTimeline = t.RecoveryTargetTimeline
	}
	r.Target = map[string]string{}
	for name, value := range map[string]string{
		"recovery_target": t.RecoveryTarget, "recovery_target_lsn": t.RecoveryTargetLsn, "recovery_target_name": t.RecoveryTargetName,
		"recovery_target_time": t.RecoveryTargetTime, "recovery_target_xid": t.RecoveryTargetXid,
	} {
		if value != "" {
			r.Target[name] = value
		}
	}
	return r
}

// noArchive is the restore_command of an archive without files.
const noArchive = "false"

// Prepared reports why data with so many prepared transactions would not start with
// the spec's parameters and those taken over from it; "" when it will.
func (r Run) Prepared(transactions int, taken map[string]string) string {
	params := map[string]string{}
	maps.Copy(params, taken)
	maps.Copy(params, r.DB.Spec.PGParameters)
	most, known := limitValue(params, "max_prepared_transactions")
	if !known || transactions <= most {
		return ""
	}
	return fmt.Sprintf("prepared transactions in the data: %d, but max_prepared_transactions would be %d: set it to %d or more in pgParameters of the cluster spec, "+
		"or end them before (COMMIT PREPARED, ROLLBACK PREPARED)", transactions, most, transactions)
}
