package faults

import (
	"fmt"
	"strconv"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

func failKeeper(n *Nemesis) (func(), time.Duration) {
	n.World.Operator.FailKeeper(n.Pick(world.Keeper).Name)
	return nil, 0
}

func switchOver(n *Nemesis) (func(), time.Duration) {
	args := cluster.OperationArgs{Force: n.RNG.Chance(25), Timeout: time.Duration(1+n.RNG.IntN(10)) * time.Second}
	if n.RNG.Chance(50) {
		args.To = rng.Pick(n.RNG, n.World.Hosts()...).Keeper
	}
	withdrawAfter := args.Timeout + 10*time.Second
	if interrupted := n.RNG.Chance(25); interrupted {
		withdrawAfter = n.RNG.Duration(time.Millisecond, 500*time.Millisecond)
	}
	n.World.Operator.Switchover(args, withdrawAfter)
	return nil, 0
}

func changeSpec(n *Nemesis) (func(), time.Duration) {
	config, operator := n.World.Config, n.World.Operator
	switch n.RNG.IntN(5) {
	case 0:
		operator.SetSynchronous(n.RNG.Chance(60) || config.DirectClients())
	case 1:
		lo := n.RNG.IntN(2)
		hi := max(1, lo+n.RNG.IntN(2))
		operator.UpdateSpec(fmt.Sprintf("set %d to %d synchronous standbys", lo, hi), func(spec *cluster.Spec) {
			spec.MinSynchronousStandbys = new(uint16(lo))
			spec.MaxSynchronousStandbys = new(uint16(hi))
		})
	case 2:
		count := 1 + n.RNG.IntN(3)
		if config.NeverSynchronous != "" {
			count = max(count, 2) // a single standby might be the one that can't be synchronous
		}
		operator.UpdateSpec(fmt.Sprintf("set maxStandbysPerSender to %d", count), func(spec *cluster.Spec) {
			spec.MaxStandbysPerSender = new(uint16(count))
		})
	case 3:
		operator.SetParameter("max_connections", strconv.Itoa(100+n.RNG.IntN(50)))
	case 4:
		timeout := config.Spec.Settings().ProxyCheckInterval.Duration + time.Duration(1+n.RNG.IntN(4))*time.Second
		operator.UpdateSpec(fmt.Sprintf("set proxyTimeout to %s", timeout), func(spec *cluster.Spec) {
			spec.ProxyTimeout = world.SpecDuration(timeout)
		})
	}
	return nil, 0
}

// pauseCluster pauses the cluster and resumes it later, unless the pause expires first.
func pauseCluster(n *Nemesis) (func(), time.Duration) {
	duration := n.AnyDuration()
	var expiry time.Duration
	if n.RNG.Chance(30) {
		expiry = duration / 2
	}
	if !n.World.Operator.Pause(expiry) {
		return nil, 0
	}
	return n.World.Operator.Resume, duration
}

// reinit requests the resync of a db, and withdraws the request later.
func reinit(n *Nemesis) (func(), time.Duration) {
	db := n.World.ClusterData().DBOf(rng.Pick(n.RNG, n.World.Hosts()...).Keeper)
	if db == nil {
		return nil, 0
	}

	duration := n.RNG.Duration(time.Millisecond, 30*time.Second)
	evenIfLast := duration < 5*time.Second
	if evenIfLast {
		n.Check.AllowReinitOfLast(db.UID)
	}
	return n.World.Operator.Reinit(db, evenIfLast), duration
}

func allowsManualPromotion(c *world.Config) bool { return !c.StandbyCluster && c.LegacyReporter == "" }

// promoteManually promotes a standby behind stolon's back.
func promoteManually(n *Nemesis) (func(), time.Duration) {
	keeper, master := n.Pick(world.Keeper), n.World.Master()
	// If the master has lost WAL and its last standby is promoted, only an operator can choose the data.
	needsStandby := master != nil && master.Host.MayHaveLostWAL.Load()
	if keeper != master && !needsStandby && !n.World.Config.MixedVersions {
		n.World.Trace.Printf("fault: pg_ctl promote on %s", keeper.Name)
		keeper.Host.Instance.PromoteExternally()
	}
	return nil, 0
}

func hasShortIntervals(c *world.Config) bool { return c.Spec.SleepInterval != nil }

// randomizeTimeouts sets the intervals in any ratio. The ratio decides which bugs are visible: if
// proxyTimeout ends before a keeper can fail, no proxy ever forwards to a former master.
func randomizeTimeouts(c *world.Config) {
	r := rng.Source(c.Seed).Derive("timeouts")
	seconds := func(choices ...float64) time.Duration {
		return time.Duration(rng.Pick(&r, choices...) * float64(time.Second))
	}

	sleepInterval := seconds(0.5, 1, 1, 2, 4)
	failInterval := seconds(2, 4, 7, 12, 20)
	checkInterval := seconds(0.5, 1, 1, 3)
	proxyTimeout := checkInterval + seconds(0.5, 2, 6, 12, 20)
	if !allowsFailover(c) {
		failInterval = max(failInterval, 4*time.Second) // or a slow start would be a failure
	}

	c.Spec.SleepInterval = world.SpecDuration(sleepInterval)
	c.Spec.FailInterval = world.SpecDuration(failInterval)
	c.Spec.ProxyCheckInterval = world.SpecDuration(checkInterval)
	c.Spec.ProxyTimeout = world.SpecDuration(proxyTimeout)
	c.RecoveryTimeout += 3*proxyTimeout + 3*failInterval + 10*sleepInterval
}
