package keeper

import (
	"stolon/internal/event"
	"stolon/internal/keeper/reconcile"
)

// stepWords describe a step in logs and in "stolonctl status".
type stepWords struct {
	name string // in the log
	// underWay is shown while the step keeps the instance from serving; "" when it doesn't.
	underWay string
	// failure is logged when the step fails.
	failure event.Code
	// failing is the problem that a step which fails means for its db; "" where another
	// problem says it already.
	failing string
}

func wordsOf(step reconcile.Step) stepWords {
	const failure = event.StepFailed
	switch step.(type) {
	case reconcile.InitNew:
		return stepWords{"initdb", "the database is being made", event.InitFailed, "the db can't be made"}
	case reconcile.Adopt:
		return stepWords{"adopt", "the database is being made", failure, "the existing data can't be adopted"}
	case reconcile.Restore:
		return stepWords{"restore", "a backup is being restored", event.RestoreFailed, "the backup can't be restored"}
	case reconcile.Resync:
		return stepWords{"resync", "the instance is being made a standby of the present master", event.ResyncFailed, "the db can't be copied"}
	case reconcile.FindEnd:
		return stepWords{"end", "PostgreSQL is being started", failure, ""}
	case reconcile.Start:
		return stepWords{"start", "PostgreSQL is being started", event.StartFailed, "PostgreSQL does not start (its log tells why)"}
	case reconcile.Stop:
		return stepWords{"stop", "PostgreSQL is being stopped", event.StopFailed, ""}
	case reconcile.Restart:
		return stepWords{"restart", "PostgreSQL is being started", failure, ""}
	case reconcile.Crash:
		return stepWords{"crash", "PostgreSQL is being started", failure, ""}
	case reconcile.Promote:
		return stepWords{"promote", "PostgreSQL is being promoted", event.PromoteFailed, ""}
	case reconcile.Reload:
		return stepWords{"reload", "", event.ReloadFailed, ""}
	case reconcile.ChangeSlots, reconcile.DropMasterSlots:
		return stepWords{"slots", "", failure, ""}
	case reconcile.Note:
		return stepWords{"note", "", failure, ""}
	case reconcile.Record:
		return stepWords{"record", "", failure, ""}
	case reconcile.Prepare:
		return stepWords{"prepare", "", failure, ""}
	case reconcile.StopForSwitchover:
		return stepWords{"handover", "PostgreSQL is being stopped", failure, ""}
	}
	return stepWords{"none", "", failure, ""}
}
