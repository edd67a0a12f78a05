package main

import (
	"slices"
	"time"

	"stolon/internal/cluster"
)

// The limits of the checks. They derive from the default timeouts, and leave room for a loaded machine. The benchmark
// measures the usual times.
const (
	// fastLimit bounds an outage for which no timeout needs to expire. It is less than failInterval.
	fastLimit = 15 * time.Second
	// slowLimit bounds an outage that may include failInterval and proxyTimeout.
	slowLimit = 45 * time.Second
	// recoveryLimit bounds the time from the end of all faults until clients commit and all standbys have caught up. It
	// also bounds each command of stolonctl.
	recoveryLimit = 60 * time.Second
	// authenticationTimeout is PostgreSQL's default of authentication_timeout.
	authenticationTimeout = time.Minute
	// requestLimit bounds a command of stolonctl. A switchover gives up its preparation only after its default timeout.
	requestLimit = cluster.DefaultPrepareTimeout + fastLimit
	// noLimit means that the spec or the safety rules may stop commits until the fault ends.
	noLimit time.Duration = 0

	// falseServiceDelay is how long the status may say that clients are served while none is (protocol.md I16).
	falseServiceDelay = 20 * time.Second
	// falseOutageDelay is how long the status may say that clients aren't served while they are.
	falseOutageDelay = 10 * time.Second

	// minRateShare is the share of their usual rate that commits must regain. A slow standby leaves them less.
	minRateShare = 0.6
)

// standbysInForce returns the numbers of synchronous standbys during the trial. A standby cluster has none until its
// promotion.
func (c choices) standbysInForce() (least, most int) {
	if c.isStandbyCluster() && c[dimEvent] != "promote" {
		return 0, 0
	}
	return c.synchronousStandbys()
}

func (c choices) isSynchronous() bool {
	_, most := c.standbysInForce()
	return most > 0
}

// listsAllStandbys reports whether commits normally wait for every standby.
func (c choices) listsAllStandbys() bool {
	_, most := c.standbysInForce()
	return most == c.number(dimKeepers)-1
}

// usableStandbys returns how many standbys could confirm commits during the standing condition. One whose replay is
// paused counts, because its keeper must resume the replay if commits need it (protocol.md K21).
func (c choices) usableStandbys() int {
	if c[dimCondition] == keeperDown || c[dimCondition] == receiveLag {
		return c.number(dimKeepers) - 2
	}
	return c.number(dimKeepers) - 1
}

// conditionImpedesCommits reports whether the standing condition alone may stop commits, or slow them down.
func (c choices) conditionImpedesCommits() bool {
	least, _ := c.standbysInForce()
	return c.usableStandbys() < least || (c[dimCondition] == receiveLag && c.listsAllStandbys())
}

// standbysMayLag reports whether even the standbys that no condition affects may be far behind.
func (c choices) standbysMayLag() bool {
	return workloads[c[dimWorkload]].bulk || c[dimEvent] == "backlog-kill-master"
}

// commitsWaitForQueries reports whether commits wait for a replay that queries block, while no keeper can cancel them
// (protocol.md K21). PostgreSQL does so after max_standby_streaming_delay, which is 30 s.
func (c choices) commitsWaitForQueries() bool {
	waitsForReplay := c.isOn(dimRemoteApply) && c.isSynchronous()
	return waitsForReplay && c[dimWorkload] == "standby-queries" && c[dimEvent] == "freeze-all-keepers"
}

// readsMayWaitForReplay reports whether the clients of a standby cluster may wait for a catalog lock of replay, while
// replay waits max_standby_streaming_delay for one of their logins (known_issues.md).
func (c choices) readsMayWaitForReplay() bool {
	return c.isStandbyCluster() && c[dimWorkload] == "ddl"
}

// promotionMayListDeadStandby reports whether a promotion may list the keeper that has just been killed, while queries
// keep the other standbys from reaching the new timeline. Commits then wait for failInterval (sites.md).
func (c choices) promotionMayListDeadStandby() bool {
	return c[dimEvent] == "promote" && c.isSynchronous() && c[dimCondition] == keeperDown &&
		c[dimWorkload] == "standby-queries"
}

// outageLimit returns for how long the first event may keep all clients from being served while it and the standing
// condition last. cooldowns has the effects for which the master has moved before.
func outageLimit(c choices, cooldowns []effect) time.Duration {
	if c.conditionImpedesCommits() {
		return noLimit
	}

	e := events[c[dimEvent]]
	remaining := c.usableStandbys()
	isSlow := e.slow || c.commitsWaitForQueries() || c.readsMayWaitForReplay() || c.promotionMayListDeadStandby()
	switch e.effect {
	case masterLost, masterUnreachable:
		mayBeIneligible := !c.isSynchronous() && c[dimMaxLag] == "default" && c.standbysMayLag()
		isInCooldown := e.effect == masterUnreachable && slices.Contains(cooldowns, masterUnreachable)
		if remaining == 0 || mayBeIneligible || isInCooldown {
			return noLimit
		}
		remaining--
		// The keeper that is down may have been killed a moment ago, so that its silence is not yet known.
		isSlow = isSlow || c[dimCondition] == keeperDown
	case standbyLost:
		remaining = max(remaining-1, 0)
		if remaining == 0 && c.isSynchronous() && c[dimCondition] == receiveLag {
			return noLimit // even with a minimum of 0, the last standby is listed before it has caught up (syncrepl.md)
		}
	case allStandbysLost:
		remaining = 0
	case allHostsLost:
		return noLimit
	case storeLost:
		if c[dimCondition] == keeperDown { // only all keepers together renew the proxies' leases
			return noLimit
		}
	}

	least, _ := c.standbysInForce()
	switch {
	case remaining < least:
		return noLimit
	case c[dimEvent] == "restart" && c.usableStandbys() == least && least > 0:
		return slowLimit // commits wait for each standby in turn
	case isSlow, c.isSynchronous() && remaining == 0: // commits continue without a standby only after a timeout
		return slowLimit
	default:
		return fastLimit
	}
}

// rateMustRecover reports whether commits must regain their rate while the first event lasts, provided that the outage
// has a limit. That requires a degradation of an instance that they can do without.
func (c choices) rateMustRecover() bool {
	waitsForQueries := c.isOn(dimRemoteApply) && c[dimWorkload] == "standby-queries"
	if !isDegradation(c[dimEvent]) || !hasIntactStandbys(c) || waitsForQueries {
		return false
	}
	effect := events[c[dimEvent]].effect
	return effect != masterSlow && (effect != standbySlow || !c.listsAllStandbys())
}
