package sentinel

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/sentinel/plan"
)

// An eventLog logs events and lasting conditions. It logs a condition when it begins, and again at growing intervals.
type eventLog struct {
	log   *zap.Logger
	clock mono.Clock
	// data is the cluster data of the latest decision, or nil.
	data *cluster.ClusterData

	waits       map[waitKey]*log.Throttle // of the last decision
	storeOutage *log.Throttle             // nil while the store works
	storeErr    error                     // the last error of storeOutage
	badData     log.Condition
	strays      log.Condition
}

// waitKey identifies something that the cluster waits for.
type waitKey struct {
	text              string
	db, keeper, proxy string
}

// events logs the events of a decision that was written.
func (l *eventLog) events(events []event.Event) {
	for _, e := range events {
		log.Event(l.log, withKeeper(e, l.data))
	}
}

// withKeeper adds the keeper to an event that names only a DB, because "stolonctl status" shows only keepers.
func withKeeper(e event.Event, cd *cluster.ClusterData) event.Event {
	e.Keeper = cmp.Or(e.Keeper, cd.KeeperOf(e.DB))
	return e
}

// waiting logs what the cluster waits for. Whatever is not among events has ended.
func (l *eventLog) waiting(events []event.Event) {
	waits := map[waitKey]*log.Throttle{}
	for _, e := range events {
		key := waitKey{text: e.Text(), db: e.DB, keeper: e.Keeper, proxy: e.Proxy}
		throttle := l.waits[key]
		if throttle == nil {
			throttle = &log.Throttle{}
		}
		waits[key] = throttle

		if throttle.Due(l.clock()) {
			log.Event(l.log, withKeeper(e, l.data))
		}
	}
	l.waits = waits
}

// commitFailed logs that the store rejects writes, if a decision that could not be written says so. The decision's
// other events are not logged, because they describe cluster data that the store doesn't have.
func (l *eventLog) commitFailed(waiting []event.Event) {
	rejects := func(e event.Event) bool { return e.Message == plan.StoreRejectsWrites }
	if i := slices.IndexFunc(waiting, rejects); i >= 0 {
		l.waiting(waiting[i : i+1])
	}
}

// storeError begins or continues an outage of the store.
func (l *eventLog) storeError(operation string, err error) {
	l.storeErr = fmt.Errorf("%s: %w", operation, err)
	if l.storeOutage == nil {
		l.storeOutage = &log.Throttle{}
	}
	if l.storeOutage.Due(l.clock()) {
		l.log.Error("store unreachable, retrying", zap.String("operation", operation), zap.Error(err))
	}
}

// storeRecovered ends the outage of the store, if there is one.
func (l *eventLog) storeRecovered() {
	if l.storeOutage != nil {
		l.log.Info("store reachable again")
		l.storeOutage = nil
		l.storeErr = nil
	}
}

func (l *eventLog) storeIsDown() bool { return l.storeOutage != nil }

// unusableData logs why the cluster data is unusable. A nil error ends that condition.
func (l *eventLog) unusableData(err error) {
	if err == nil {
		l.badData.Due("", l.clock())
		return
	}
	if l.badData.Due(err.Error(), l.clock()) {
		l.log.Error("cluster data can't be used, doing nothing", zap.Error(err), zap.String("repair", cluster.Repair(err)))
	}
}

// strayKeys logs the keys in the leader election that belong to no candidate.
func (l *eventLog) strayKeys(keys []string) {
	if l.strays.Due(strings.Join(keys, " "), l.clock()) && len(keys) > 0 {
		l.log.Warn("ignoring keys without a lease in the leader election; delete them, "+
			"because sentinels of 0.17 wait for them", zap.Strings("keys", keys))
	}
}
