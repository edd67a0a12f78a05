package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
)

// provision returns the next step toward giving db its data. It is called whenever the keeper has no record of db's
// complete data, so also after the loss of the whole disk. The sentinel sets InitNone once a DB has its data, so the
// keeper then refuses to run that DB instead of creating it again.
func provision(in Input, db *cluster.DB) Step {
	if why, protected := checkForeignData(in, db); protected {
		return stopFirst(in, Because("its data belongs to another cluster"), Refuse{Reason: why})
	}

	switch db.Spec.InitMode {
	case cluster.InitNew:
		run := Run{DB: db, Mode: conf.Primary, Config: in.Renderer(db).RenderForInit()}
		return InitNew{Because("db %v must be initialized", db.UID), run}
	case cluster.InitExisting:
		if in.Observed.ForeignConfig && db.Spec.PGHBA == nil {
			return Refuse{Reason: adoptionNeedsHBA(in.Process.Setup.DataDir)}
		}
		return stopFirst(in, Because("db %v must adopt the existing data", db.UID), adopt(in, db))
	case cluster.InitPITR:
		return stopFirst(in, Because("db %v must be restored from a backup", db.UID), initPITR(in, db))
	case cluster.InitResync:
		return resync(in, db)
	case cluster.InitNone:
		return stopFirst(in, Because("it belongs to another db"), Refuse{Reason: explainWrongData(in, db)})
	default:
		refuse := Refuse{Reason: Because(`init mode "%v" is not supported by this version`, db.Spec.InitMode)}
		return stopFirst(in, Because("init mode not supported"), refuse)
	}
}

// adopt returns the step that makes the existing data that of db.
func adopt(in Input, db *cluster.DB) Step {
	if !in.Observed.Initialized {
		return Refuse{Reason: noExistingData(in.Process.Setup.DataDir)}
	}

	// A crashed primary may have files that no WAL describes, so it must not follow another primary as it is
	// (protocol.md K34).
	if conf.FollowsExternal(db) && in.hasCrashedAsPrimary() {
		return Refuse{Reason: existingDataCrashed(in.Process.Setup.DataDir)}
	}

	mode := conf.ModeOf(in.Data, db)
	if mode == conf.Primary && in.needsPromotion() {
		mode = conf.Parked // the instance is promoted after the adoption
	}

	run := Run{DB: db, Mode: mode, Config: in.Renderer(db).Render(mode, conf.InternalOnly)}
	if conf.FollowsExternal(db) {
		run = withForeignArchive(run)
	}
	return Adopt{Because("db %v must adopt the existing data", db.UID), run}
}

func adoptionNeedsHBA(dataDir string) Reason {
	return Because("the cluster spec has no pgHBA, so the adoption of %s/postgres would replace its own pg_hba.conf by "+
		"rules that admit every role from every address. The data is left untouched", dataDir).
		with(event.Action{
			Do:      "put its rules into pgHBA, with the addresses of the proxies instead of those of the clients",
			Command: "stolonctl edit",
		})
}

// initPITR returns the step that restores db from a backup.
func initPITR(in Input, db *cluster.DB) Step {
	if db.Spec.PITRConfig == nil {
		return Refuse{Reason: Because("the db to restore has no pitrConfig")}
	}

	mode, config := in.Renderer(db).RenderForRestore()
	why := Because("db %v must be restored from a backup", db.UID)
	return InitPITR{why, withForeignArchive(Run{DB: db, Mode: mode, Config: config})}
}

// withForeignArchive is for data that comes from another cluster. With that cluster's archive settings, it would write
// into that cluster's archive.
func withForeignArchive(run Run) Run {
	run.ForeignArchive = true
	run.Config = conf.DisableForeignArchive(run.DB, run.Config)
	return run
}
