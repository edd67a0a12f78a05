package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
)

// Foreign reports whether the data here is not the present cluster's, as far as
// its keeper knows: it was made for another one, or for an unknown one; or it
// was in use, and the cluster is to be made only now, as by cluster data that is
// restored from the cluster's first moments.
func (in Input) Foreign() bool {
	if in.Data == nil || !in.Seen.Initialized && !in.Seen.Damaged {
		return false
	}
	cl, uid := in.Data.Cluster, in.Own.State.UID
	if cl.Status.Phase == cluster.Initializing && in.Own.State.Generation > 0 && !in.Own.OriginNew && cl.Status.Master != uid {
		return true
	}
	return in.Data.DBs[uid] == nil && in.Own.Origin != cl.UID
}

// whose data it is.
func (in Input) whose() string {
	switch in.Own.Origin {
	case "":
		return "an unknown cluster"
	case in.Data.Cluster.UID:
		return "an earlier life of this cluster"
	}
	return "cluster " + in.Own.Origin
}

// whyNotItsData returns why the db, which should have its data, is not run with what is
// here.
func (in Input) whyNotItsData(db *cluster.DB) Reason {
	if in.Own.State.UID == db.UID { // its copy was never complete: the disk is of before that
		return Because(event.DataMissing, db.UID, in.Own.KeeperUID)
	}
	if in.Foreign() && in.Own.Origin != "" {
		return Because(event.StoreSwapped, in.Own.State.UID, db.UID, in.whose(), in.Data.Cluster.UID, in.Own.KeeperUID)
	}
	return Because(event.DataSwapped, in.Own.State.UID, db.UID, in.Own.KeeperUID)
}

// whyForeign returns why the data here must not be replaced for the db, no reason when it
// may be: it is another cluster's, or was in use before the cluster began, and no operator
// gave it up. The store was wiped, set back, or swapped with another cluster's.
func (in Input) whyForeign(db *cluster.DB) Reason {
	if !in.Foreign() || in.GivenUp {
		return Reason{}
	}
	switch db.Spec.InitMode {
	case cluster.InitExisting, cluster.InitPITR:
		if in.Own.Origin != in.Data.Cluster.UID {
			return Reason{} // a wish that a wiped store can't come up with
		}
		fallthrough
	case cluster.InitNew:
		return Because(event.InitOverForeignData, in.whose(), in.Data.Cluster.UID, in.Own.KeeperUID, in.Own.DataDir)
	case cluster.InitResync:
		f := db.Spec.FollowConfig
		if f == nil || in.Data.DBs[f.DBUID] == nil || in.Data.DBs[f.DBUID].Status.SystemID == in.Seen.SystemID {
			return Reason{}
		}
		return Because(event.ResyncOverForeignData, in.whose(), in.Data.Cluster.UID, f.DBUID, in.Own.DataDir)
	}
	return Reason{}
}

// newerPrimary returns why the running primary is left alone whatever the cluster data
// says, no reason when it isn't: it was elected after that was written. The leading
// sentinel sees it too and cuts the proxies off.
func (in Input) newerPrimary() Reason {
	master := in.Data.Master()
	if master == nil || !in.Seen.Primary || in.Own.State.UID == master.UID || in.Seen.SystemID != master.Status.SystemID {
		return Reason{}
	}
	if in.Own.Origin != in.Data.Cluster.UID || in.promotedByHand() {
		return Reason{} // of another cluster: an operator may have made this one of an older copy
	}
	stored := in.Data.DBs[in.Own.State.UID]
	if stored != nil && in.Own.State.Generation <= stored.Generation || stored == nil && in.Seen.Timeline <= master.Status.TimelineID {
		return Reason{}
	}
	return Because(event.PrimaryNewer, in.Seen.Timeline, master.UID, master.Status.TimelineID, in.Own.KeeperUID)
}
