package plan

import (
	"fmt"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// reportRefusals reports the keepers that refuse to apply the cluster data.
func reportRefusals(d *draft) {
	for _, info := range liveKeepers(d) {
		if info.Refusal != nil {
			d.wait(event.Event{
				Level: event.Error, Message: "keeper refuses to apply the cluster data",
				Keeper: info.UID, Why: info.Refusal.String(),
			})
		}
	}
}

// reportProxyProblems reports the silent proxies for which a failover would wait, or a switchover would be refused.
// Silence need not be a fault, because a proxy of 0.17 also falls silent when it is stopped normally.
func reportProxyProblems(d *draft) {
	proxies := d.detector.State.Proxies
	for _, uid := range cluster.SortedKeys(proxies) {
		p := proxies[uid]
		until := d.detector.ProxyTimeoutDeadline(p)
		if p.Info.IsLegacy() {
			until = p.RetainUntil() // each change of the route would postpone ProxyTimeoutDeadline
		}
		if d.timer.Expired(until) || !d.detector.ProxySilent(p) {
			continue
		}

		remaining := (until.Sub(d.timer.Now) + time.Second).Truncate(time.Second)
		effect := "a switchover is refused"
		if p.Info.LeaseMode != cluster.LeaseShort {
			effect = "a failover waits for it and " + effect
		}
		d.wait(event.Event{Code: event.ProxySilent, Proxy: uid, Why: fmt.Sprintf(
			"for another %s, %s; if it was stopped on purpose, there is nothing to do", remaining, effect)})
	}
}

// reportBlockedWrites reports that commits wait for a standby that is missing.
func reportBlockedWrites(d *draft) {
	master := d.data.Master()
	var missing []string
	for _, uid := range master.Spec.SynchronousStandbys {
		if db := d.data.DBs[uid]; db != nil && d.detector.State.DBs[uid].NoSender.Active {
			missing = append(missing, db.Spec.KeeperUID)
		}
	}

	var why string
	standbys, required := len(d.data.DBs)-1, int(d.settings.MinSynchronousStandbys)
	waitsForPlaceholder := len(master.Spec.ExternalSynchronousStandbys) > 0
	switch {
	case len(missing) > 0:
		why = fmt.Sprintf("the master sends nothing to the standby of %s; "+
			"writes continue when it is back, or when another standby has taken its place", strings.Join(missing, ", "))
	case waitsForPlaceholder && standbys < required:
		why = fmt.Sprintf("minSynchronousStandbys is %d, and there are %d standbys: start another keeper", required, standbys)
	default:
		return
	}
	d.wait(event.Event{Code: event.WritesBlocked, DB: master.UID, Why: why})
}
