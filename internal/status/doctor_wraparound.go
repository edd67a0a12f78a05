package status

import (
	"cmp"
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// checkWraparound reports that the master has used half of its transaction IDs or multixact IDs. The remedy names what
// keeps VACUUM from freeing them. In a standby cluster, only the primary could repair that.
func checkWraparound(f Facts) []event.Problem {
	if f.Status.StandbyCluster {
		return nil
	}

	freezing := f.checkup(f.Status.Master).Freezing
	var remedy []event.Action
	for _, holder := range freezing.Holders {
		remedy = append(remedy, f.releaseIDs(holder)...)
	}
	remedy = append(remedy, event.Action{
		Do: "freeze the rows that nothing holds back, run this SQL in that database", Command: "vacuum (freeze, verbose)",
	})

	var problems []event.Problem
	report := func(kind string, ids cluster.UnfrozenIDs) {
		if !ids.IsOld() {
			return
		}
		p := event.WraparoundNears.Problem(ids.Database, fmt.Sprint(ids.Age/1e6), kind)
		problems = append(problems, p.With(remedy...))
	}
	report("transaction", freezing.Transactions)
	report("multixact", freezing.Multixacts)
	return problems
}

// releaseIDs returns the actions that end the holder's need for old transaction IDs.
func (f Facts) releaseIDs(h cluster.IDHolder) []event.Action {
	switch h.Kind {
	case cluster.HeldByTransaction:
		return []event.Action{{
			Do:      fmt.Sprintf("end the long transaction in database %s that holds back VACUUM, run this SQL", h.Database),
			Command: "select pg_terminate_backend(" + h.Name + ")",
		}}
	case cluster.HeldByPrepared:
		return []event.Action{{
			Do: "discard the prepared transaction that holds back VACUUM, unless its coordinator has committed it, " +
				"run this SQL in database " + h.Database,
			Command:    "rollback prepared " + sqlString(h.Name),
			LastResort: true,
		}}
	case cluster.HeldBySlot, cluster.HeldByFeedback:
		return f.releaseReplicationIDs(h)
	}
	return nil // a later version has added that kind
}

func (f Facts) releaseReplicationIDs(h cluster.IDHolder) []event.Action {
	user := slotUser(f.Data, f.Status, h.Name)
	switch {
	case h.Kind == cluster.HeldByFeedback:
		standby := cmp.Or(user.UID, h.Name)
		return []event.Action{{Do: "end the long transaction, or advance the replication slot, on the standby " + standby +
			", which holds back VACUUM by hot_standby_feedback"}}
	case user.UID != "":
		return []event.Action{{Do: "let the standby " + user.UID + " connect again, or remove its keeper; " +
			"its replication slot holds back VACUUM"}}
	}
	advance := event.Action{Do: "let the client of replication slot " + h.Name + " catch up; that slot holds back VACUUM"}
	return []event.Action{advance, dropSlot(f.Data, f.Status.Master, h.Name)}
}
