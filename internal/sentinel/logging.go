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

// A reporter logs events and lasting conditions. It logs a condition when it begins, and again at growing intervals.
type reporter struct {
	log    *zap.Logger
	clock  mono.Clock
	compat bool // see Options.LogCompat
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
func (r *reporter) events(events []event.Event) {
	for _, e := range events {
		log.Event(r.log, withKeeper(e, r.data))
	}
}

// withKeeper adds the keeper to an event that names only a DB, because "stolonctl status" shows only keepers.
func withKeeper(e event.Event, cd *cluster.ClusterData) event.Event {
	e.Keeper = cmp.Or(e.Keeper, cd.KeeperOf(e.DB))
	return e
}

// waiting logs what the cluster waits for. Whatever is not among events has ended.
func (r *reporter) waiting(events []event.Event, settings cluster.Settings) {
	waits := map[waitKey]*log.Throttle{}
	for _, e := range events {
		key := waitKey{text: e.Text(), db: e.DB, keeper: e.Keeper, proxy: e.Proxy}
		throttle := r.waits[key]
		if throttle == nil {
			throttle = &log.Throttle{}
			if r.compat {
				throttle.Every = settings.SleepInterval.Duration * 9 / 10 // a reconciliation may be slightly early
			}
		}
		waits[key] = throttle

		if throttle.Due(r.clock()) {
			log.Event(r.log, withKeeper(e, r.data))
		}
	}
	r.waits = waits
}

// commitFailed logs that the store rejects writes, if a decision that could not be written says so. The decision's
// other events are not logged, because they describe cluster data that the store doesn't have.
func (r *reporter) commitFailed(waiting []event.Event, settings cluster.Settings) {
	rejects := func(e event.Event) bool { return e.Message == plan.StoreRejectsWrites }
	if i := slices.IndexFunc(waiting, rejects); i >= 0 {
		r.waiting(waiting[i:i+1], settings)
	}
}

// storeError begins or continues an outage of the store.
func (r *reporter) storeError(operation string, err error) {
	r.storeErr = fmt.Errorf("%s: %w", operation, err)
	if r.storeOutage == nil {
		r.storeOutage = &log.Throttle{}
	}
	if r.storeOutage.Due(r.clock()) {
		r.log.Error("store unreachable, retrying", zap.String("operation", operation), zap.Error(err))
	}
}

// storeRecovered ends the outage of the store, if there is one.
func (r *reporter) storeRecovered() {
	if r.storeOutage != nil {
		r.log.Info("store reachable again")
		r.storeOutage = nil
		r.storeErr = nil
	}
}

func (r *reporter) storeIsDown() bool { return r.storeOutage != nil }

// unusableData logs why the cluster data is unusable. A nil error ends that condition.
func (r *reporter) unusableData(err error) {
	if err == nil {
		r.badData.Due("", r.clock())
		return
	}
	if r.badData.Due(err.Error(), r.clock()) {
		r.log.Error("cluster data can't be used, doing nothing", zap.Error(err), zap.String("repair", cluster.Repair(err)))
	}
}

// strayKeys logs the keys in the leader election that belong to no candidate.
func (r *reporter) strayKeys(keys []string) {
	if r.strays.Due(strings.Join(keys, " "), r.clock()) && len(keys) > 0 {
		r.log.Warn("ignoring keys without a lease in the leader election; delete them, "+
			"because sentinels of 0.17 wait for them", zap.Strings("keys", keys))
	}
}
