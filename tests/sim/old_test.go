package sim

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

// Processes as those of stolon 0.17 are: they look every few seconds and watch
// nothing, know only their own fields, publish without conditions, answer no
// question, and leave without a farewell. Each is written from what 0.17 was
// seen to do, as far as the other processes can tell.

// old is what the three kinds share.
type old struct {
	p     *proc
	uid   string
	store *store.Client
	to    store.Backend
	n     int // publications
}

func (p *proc) asOld(uid string) old {
	return old{p: p, uid: uid, store: p.s.keys.With(p.client), to: p.client}
}

// infoUID is a new one for each publication.
func (o *old) infoUID() string {
	o.n++
	return o.p.id + "/" + strconv.Itoa(o.n)
}

// publish writes whatever is there, under a new lease each time.
func (o *old) publish(ctx context.Context, key string, value any, ttl time.Duration) error {
	lease, err := o.to.Grant(ctx, max(ttl, 20*time.Second))
	if err != nil {
		return err
	}
	_, err = o.to.Commit(ctx, nil, []store.Op{{Key: key, Value: store.Encode(value), Lease: lease}})
	return err
}

// every calls f at once and then so long after it has returned.
func (o *old) every(ctx context.Context, f func(context.Context) (next time.Duration)) {
	for ctx.Err() == nil && o.p.gate() {
		if o.p.sleep(ctx, f(ctx)) != nil {
			return
		}
	}
}

// moveAway does what a keeper asks of an operator. A master of 0.17 that is elected
// again goes on without a timeline of its own, so the data of the one that was
// promoted in between looks newer, as after a restore of the store (doc/safety.md).
func (s *sim) moveAway() {
	reports := s.keeperReports()
	for _, uid := range cluster.SortedKeys(reports) {
		info := reports[uid]
		if info.Refuses == nil || info.Refuses.Code != event.DataAhead {
			continue
		}
		p := s.proc(info.UID)
		if p.id != info.BootUUID || p.dead() {
			continue // told already
		}
		s.trace("operator: stop %s and move its data away", p.id)
		p.stop()
		<-p.done
		// Meanwhile the keeper may have found a way to use the data.
		if last, ok := s.keeperReports()[info.UID]; ok && last.Refuses == nil {
			s.trace("operator: %s has taken its data, which stays", p.id)
		} else if _, err := s.instances[p.n-1].DataDir().SetAside(s.over, ""); err != nil {
			s.truth.fail("operator: move data away: %v", err)
		}
		s.boot(p.name)
	}
}

// keeperReports returns the last report of each keeper, by its uid.
func (s *sim) keeperReports() map[string]cluster.KeeperInfo {
	out := map[string]cluster.KeeperInfo{}
	for _, kv := range s.server.Dump().KVs {
		var info cluster.KeeperInfo
		if strings.Contains(kv.Key, "/keepers/info/") && json.Unmarshal(kv.Value, &info) == nil {
			out[info.UID] = info
		}
	}
	return out
}

// isOld decides for each start of a process whether it is one of 0.17: they are
// swapped for ours and back in any order. Proxies alone may be so from the first;
// what makes a cluster is ours.
func (s *sim) isOld(p *proc) bool {
	s.mu.Lock()
	if s.plan.profile == upgrades {
		defer s.mu.Unlock()
		return s.versions[p.name]
	}
	mixed := slices.Contains(s.plan.kinds, mixedVersions) && !s.upgraded && s.lives[p.name] > 1
	s.mu.Unlock()
	if !mixed && !(p.kind == "proxy" && slices.Contains(s.plan.kinds, oldProxies)) {
		return false
	}
	old := p.dice.of("old").at(1)%100 < 60
	if old && p.kind != "proxy" {
		s.truth.lenient()
	}
	return old
}

// swapVersion stops a process and starts it, maybe as one of the other version.
func (n *nemesis) swapVersion() (func(), time.Duration) {
	some := []*proc{n.pick("keeper")}
	which := n.dice.intN(4)
	if n.s.plan.profile == "slow proxies" {
		which = 0 // beside other processes of 0.17 much is excused, see lenient
	}
	switch which {
	case 0:
		some = []*proc{n.pick("proxy")}
	case 1: // all, so that one of 0.17 may lead
		some = nil
		for _, name := range n.s.names("sentinel") {
			some = append(some, n.s.proc(name))
		}
	}
	for _, p := range some {
		n.s.trace("operator: stop %s, start another version", p.id)
		p.stop()
	}
	return func() {
		for _, p := range some {
			n.reboot(p)()
		}
	}, n.dice.between(time.Millisecond, time.Second)
}

// upgrade replaces what is left of 0.17.
func (s *sim) upgrade() {
	s.mu.Lock()
	s.upgraded = true
	s.mu.Unlock()
	for _, kind := range []string{"sentinel", "keeper", "proxy"} {
		for _, name := range s.names(kind) {
			p := s.proc(name)
			if !p.old {
				continue
			}
			s.trace("operator: upgrade %s", p.id)
			p.stop()
			<-p.done
			s.boot(name)
			s.sleep(s.dice.of("upgrade "+name).span(time.Millisecond, 3*time.Second))
		}
	}
}

// lenient notes that a sentinel or keeper of 0.17 runs, which breaks promises by
// itself. Only that the cluster comes round is asked for until it is whole without it.
func (t *truth) lenient() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.excused = true
}

// strictAgain ends that, with what the master has now; false when nothing was
// excused.
func (t *truth) strictAgain() bool {
	keeper := t.s.masterKeeper()
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.excused {
		return false
	}
	t.excused = false
	t.masters = t.masters[len(t.masters)-1:]
	inst := t.s.instance(keeper)
	t.promised = slices.DeleteFunc(t.promised, func(c promise) bool { return !inst.Holds(c.Commit) })
	return true
}
