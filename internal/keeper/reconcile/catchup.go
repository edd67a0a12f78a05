package reconcile

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
)

// fetchApplicationName is the application_name of an elected standby that fetches WAL. It is in no
// list of synchronous standbys.
const fetchApplicationName = "stolon-catch-up"

// peers returns the standbys that may have more WAL than the elected db (doc/protocol.md K17).
// After a switchover there are none, because db has replayed the old master's last record.
func (in Input) peers(db *cluster.DB) []*cluster.DB {
	if st := in.Switchover; st != nil && st.Target == db.UID && st.Phase == cluster.Electing {
		return nil
	}
	var peers []*cluster.DB
	for _, uid := range cluster.SortedKeys(in.Data.DBs) {
		peer := in.Data.DBs[uid]
		hasData := peer.Status.CurrentGeneration > 0
		if peer.Spec.Role == cluster.RoleStandby && peer.Status.Healthy && hasData {
			peers = append(peers, peer)
		}
	}
	return peers
}

// FetchFrom returns the step that makes the elected db stream from a peer until its promotion. It
// uses no replication slot, because the peer has none for it.
func (in Input) FetchFrom(db, peer *cluster.DB) Reload {
	config := in.withoutNeedlessRestart(in.Config(db, Parked, false))
	config.Recovery.PrimaryConninfo = in.upstream(peer, fetchApplicationName).Conninfo()
	if _, delayed := config.Parameters[applyDelay]; delayed {
		config.Parameters[applyDelay] = "0" // the promotion ignores it too
	}
	return Reload{Reason: Because(event.FetchesWAL, peer.UID), Run: Run{DB: db, Mode: Parked, Config: config}}
}

// upstream returns how the instance connects to another DB to stream from it.
func (in Input) upstream(from *cluster.DB, applicationName string) conf.Primary {
	return conf.Primary{
		Host: from.Status.ListenAddress, Port: from.Status.Port,
		User: in.Own.Replication.User, Passfile: in.Own.Passfile,
		ApplicationName: applicationName, TLS: in.Own.TLS,
		Method: in.Own.Replication.Method, Libpq: in.Own.Libpq,
	}
}

// servesOthers reports whether the other DBs may have to connect to db: it is a master, or the
// master is being replaced, and the elected standby may have to fetch WAL from it.
func (in Input) servesOthers(db *cluster.DB) bool {
	routeCut := in.Data.Proxy != nil && in.Data.Proxy.Spec.MasterDBUID == ""
	return db.Spec.Role == cluster.RoleMaster || external(db) || routeCut
}
