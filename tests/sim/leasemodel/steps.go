package leasemodel

// step describes a transition. An @ in text stands for the keeper.
type step struct {
	text   string
	keeper int
}

// visit receives a successor of a state.
type visit func(state, step)

// successors visits every state that follows s without a write of the cluster data.
func (c config) successors(h history, s state, next visit) {
	next(c.tick(s), step{text: "a tick passes"})

	c.applySteps(h, s, next)
	if h[s.proxy.view].routed {
		c.requestSteps(h, s, next)
		if !c.legacySentinel && !c.grantsOnly {
			c.checkSteps(h, s, next)
		}
	}

	for k := range keeperCount {
		c.grantSteps(h, s, k, next)
		c.restartSteps(h, s, k, next)
		c.reconcileSteps(h, s, k, next)
	}
}

func (c config) tick(s state) state {
	for k := range keeperCount {
		s.waits.startup[k] = s.waits.startup[k].next()
		s.waits.grant[k] = s.waits.grant[k].next()
		if s.waits.grant[k] == 0 {
			s.keepers[k].granted = 0
		}
	}
	s.waits.sentinel = s.waits.sentinel.next()

	p := &s.proxy
	p.lease = p.lease.next()
	if c.bug != leaseFromResponse {
		p.request = p.request.next()
	}
	if p.request == 0 && c.bug != staleGrants {
		p.grants = 0
	}
	p.check = p.check.next()
	if p.check == 0 {
		p.endCheck()
	}
	return s
}

func (p *proxy) endCheck() {
	p.check = 0
	p.checkLength = 0
	p.checkCalls = 0
}

func (p *proxy) endRequest() {
	p.request = 0
	p.grants = 0
}

func (p *proxy) publish(applied clusterData) {
	p.publishedGeneration = applied.generation
	p.publishedEpoch = applied.epoch
}

// applySteps lets the proxy apply newer cluster data, and publish what it has applied.
func (c config) applySteps(h history, s state, next visit) {
	applied := h[s.proxy.view]
	for r := s.proxy.view + 1; r <= h.last(); r++ {
		n := s
		n.proxy.view = r
		n.proxy.endRequest()
		n.proxy.endCheck()

		sameRoute := h[r].routed && h[r].master == applied.master
		sameEpoch := h[r].epoch == applied.epoch || c.bug == leaseOutlivesGeneration
		if !sameRoute || !sameEpoch {
			n.proxy.lease = 0
		}
		next(n, step{text: "P applies newer cluster data"})
	}

	// With a route, the proxy publishes in its checks, if those are modelled.
	if !applied.routed || c.legacySentinel {
		n := s
		n.proxy.publish(applied)
		next(n, step{text: "P publishes its generation"})
	}
}

// checkSteps is L1. It also renews an expired lease.
func (c config) checkSteps(h history, s state, next visit) {
	applied := h[s.proxy.view]

	longest := c.lease
	if c.longChecks {
		longest++
	}
	for length := c.lease; length <= longest; length++ {
		n := s
		n.proxy.check = c.held(length)
		n.proxy.checkLength = length
		n.proxy.checkCalls = 0
		if c.bug != longLeaseKept {
			n.proxy.lease = min(n.proxy.lease, n.proxy.check)
		}
		next(n, step{text: "P begins a check"})
	}

	writeCall := uint8(0)
	if c.bug == readBeforeWrite {
		writeCall = 1
	}

	n := s
	n.proxy.checkCalls++
	switch p := s.proxy; {
	case p.check == 0:
	case p.checkCalls == 2:
		n.proxy.lease = max(p.lease, p.check)
		n.proxy.endCheck()
		next(n, step{"P completes its check and forwards to @", applied.master})
	case p.checkCalls == writeCall:
		n.proxy.publish(applied)
		n.waits.sentinel = c.awaited(p.checkLength)
		next(n, step{text: "P's check writes its info"})
	case p.view == h.last():
		next(n, step{text: "P's check reads unchanged cluster data"})
	}
}

// requestSteps is L3.
func (c config) requestSteps(h history, s state, next visit) {
	applied := h[s.proxy.view]

	n := s
	n.proxy.request = c.held(c.lease)
	if c.bug != staleGrants {
		n.proxy.grants = 0
	}
	next(n, step{"P requests grants for @", applied.master})

	missing := applied.dbs &^ s.proxy.grants
	if c.bug == masterNotAsked {
		missing &^= only(applied.master)
	}
	hasMajority := applied.dbs == 0b111 && missing&(missing-1) == 0
	complete := missing == 0 || (hasMajority && c.bug == majoritySuffices)
	if s.proxy.request > 0 && complete {
		n = s
		n.proxy.lease = max(s.proxy.lease, s.proxy.request)
		n.proxy.endRequest()
		next(n, step{"P has all grants and forwards to @", applied.master})
	}
}

// grantSteps is L4.
func (c config) grantSteps(h history, s state, k int, next visit) {
	requested, known := h[s.proxy.view], h[s.keepers[k].view]
	if s.proxy.request == 0 || !requested.dbs.has(k) || s.proxy.grants.has(k) {
		return
	}

	n := s
	n.proxy.grants |= only(k)
	if c.bug == forgedGrant {
		next(n, step{"another server grants for @", k})
	}
	if s.keepers[k].legacy {
		return
	}

	routeAgrees := (known.routed && known.master == requested.master) || c.bug == grantForAnyRoute
	asksAllDBs := known.dbs&^requested.dbs == 0 || c.bug == grantForAnyDBs
	roleAgrees := k == requested.master || !s.keepers[k].primary || c.bug == primaryGrants
	if routeAgrees && asksAllDBs && roleAgrees {
		if k != requested.master || c.bug != ownGrantIgnored {
			n.keepers[k].granted = requested.epoch
			n.waits.grant[k] = c.awaited(c.lease)
		}
		next(n, step{"@ grants", k})
	}
}

// restartSteps is the wait of L5 after a start.
func (c config) restartSteps(h history, s state, k int, next visit) {
	// Without a grant to forget, a restart into the same version is only a read and a delay.
	matters := s.waits.grant[k] > 0 || c.legacyKeepers || c.bug == grantBeforeRead
	if !matters {
		return
	}

	n := s
	n.keepers[k].view = h.last()
	n.keepers[k].granted = 0
	n.keepers[k].legacy = false
	n.waits.grant[k] = 0
	n.waits.startup[k] = c.awaited(c.lease)
	switch c.bug {
	case grantBeforeRead:
		n.keepers[k].view = s.proxy.view // it believes the request
	case noWaitAfterStart:
		n.waits.startup[k] = 0
	}
	next(n, step{"@'s keeper restarts", k})

	// The sentinel waits on behalf of a keeper of 0.17 only before it elects. So one that is
	// already elected must not be downgraded; protocol.md L5 lists that limit.
	pendingPromotion := false
	for _, d := range h[s.promoted:] {
		pendingPromotion = pendingPromotion || (d.master == k && d.election > s.promoted)
	}
	if c.legacyKeepers && !pendingPromotion {
		n.keepers[k].legacy = true
		next(n, step{"@'s keeper restarts as 0.17", k})
	}
}

// reconcileSteps lets a keeper read the store, and change its instance according to what it has read.
func (c config) reconcileSteps(h history, s state, k int, next visit) {
	self := s.keepers[k]
	known := h[self.view]

	for r := self.view + 1; r <= h.last(); r++ {
		n := s
		n.keepers[k].view = r
		next(n, step{"@ reads newer cluster data", k})
	}

	if self.primary && known.master != k {
		n := s
		n.keepers[k].primary = false
		next(n, step{"@ becomes a standby", k})
	}

	if c.mayJoin(h, s, k) {
		n := s
		n.keepers[k].joined = true
		if c.bug != noWaitAfterJoin {
			n.waits.startup[k] = c.awaited(c.lease)
		}
		next(n, step{"@ joins", k})
	}

	// A primary that is elected again needs no promotion.
	if known.master == k && (self.primary || c.mayPromote(h, s, k)) {
		n := s
		n.keepers[k].primary = true
		n.keepers[k].shutDown = false
		n.promoted = max(s.promoted, known.election)
		next(n, step{"@ is promoted", k})
	}
}

// mayJoin is the wait of L5 after a DB has joined.
func (c config) mayJoin(h history, s state, k int) bool {
	self := s.keepers[k]
	if self.joined || self.primary {
		return false
	}

	known, current := h[self.view], h[h.last()]
	sameDB := (known.dbs & current.dbs).has(k) && known.added[k] == current.added[k]
	hasSlot := s.keepers[known.master].view >= known.added[k] || c.bug == joinWithoutSlot
	return sameDB && hasSlot
}

// mayPromote is L5.
func (c config) mayPromote(h history, s state, k int) bool {
	self, p := s.keepers[k], s.proxy
	if self.legacy || h[self.view].switchover {
		return true
	}
	if s.waits.startup[k] > 0 {
		return false
	}

	released := s.waits.grant[k] == 0 || p.publishedEpoch > self.granted
	switch c.bug {
	case grantIgnored:
		return true
	case silenceReleases:
		return released || s.waits.sentinel == 0
	case fenceReleasesAll:
		return released || p.publishedGeneration == h[self.view].generation
	case releaseByGeneration:
		return released || p.publishedGeneration > h[self.granted].generation
	default:
		return released
	}
}

// write is a change of the cluster data.
type write struct {
	step step
	data clusterData
	// apply reports whether the write is possible in a state, and makes its side effects.
	apply func(*state) bool
}

func always(*state) bool { return true }

// possibleWrites returns every write that may follow h.
func (c config) possibleWrites(h history) []write {
	current, now := h[h.last()], h.last()+1

	toggled := current
	toggled.routed = !current.routed
	toggled.generation, toggled.epoch = now, now
	writes := []write{{step{text: "the sentinel fences"}, toggled, always}}
	if !current.routed {
		writes[0].step = step{"the sentinel routes to @", current.master}
		writes[0].apply = func(s *state) bool { return s.promoted == current.election }
	}

	for k := range keeperCount {
		if k == current.master {
			continue
		}
		writes = append(writes, membershipChange(current, now, k))
		if current.dbs.has(k) && (!current.routed || c.legacySentinel) {
			writes = append(writes, c.election(current, now, k))
		}
		if current.dbs.has(k) && !current.routed && c.switchovers {
			writes = append(writes, c.switchover(current, now, k))
		}
	}

	if c.restores {
		writes = append(writes, restores(h)...)
	}
	return writes
}

// membershipChange adds a DB for keeper k, or removes the one that it has.
func membershipChange(d clusterData, now revision, k int) write {
	d.dbs ^= only(k)
	if d.dbs.has(k) {
		d.added[k] = now
		return write{step{"the sentinel adds @", k}, d, always}
	}
	return write{step{"the sentinel removes @", k}, d, func(s *state) bool {
		s.keepers[k].joined = false
		return true
	}}
}

func (c config) election(current clusterData, now revision, k int) write {
	d := current
	d.master = k
	d.election = now
	d.switchover = false
	if d.routed {
		d.routed = false
		d.generation, d.epoch = now, now
	}

	return write{step{"the sentinel elects @", k}, d, func(s *state) bool {
		if !s.keepers[k].joined {
			return false
		}
		if c.legacySentinel {
			return true
		}
		if s.keepers[k].legacy && s.waits.startup[k] > 0 && c.bug != legacyNotAwaited {
			return false
		}
		fenced := s.proxy.publishedGeneration == current.generation || s.waits.sentinel == 0
		return fenced || c.bug == sentinelDoesNotWait
	}}
}

// switchover shuts the master down and elects keeper k. The old master starts again only after it
// has read that election (W1).
func (c config) switchover(current clusterData, now revision, k int) write {
	d := current
	d.master = k
	d.election = now
	d.switchover = true

	return write{step{"the master shuts down, and the sentinel elects @", k}, d, func(s *state) bool {
		if !s.keepers[k].joined || s.promoted != current.election {
			return false
		}
		if c.bug != switchoverWithoutShutdown {
			old := &s.keepers[current.master]
			old.view = now
			old.primary = false
			old.shutDown = true
		}
		return true
	}}
}

// restores returns the writes that bring back an earlier revision with the same master and DBs: of
// the cluster data alone, or together with the proxy's info of that time.
func restores(h history) []write {
	current, now := h[h.last()], h.last()+1

	var writes []write
	for _, old := range h[current.election:h.last()] {
		if old.dbs != current.dbs || old.added != current.added {
			continue
		}

		d := old
		d.epoch = now
		writes = append(writes,
			write{step{text: "earlier cluster data is written back"}, d, always},
			write{step{text: "the store is restored from a backup"}, d, func(s *state) bool {
				if s.proxy.publishedEpoch < old.epoch {
					return false // the backup can't have an info that was never published
				}
				s.proxy.publish(old)
				return true
			}})
	}
	return writes
}
