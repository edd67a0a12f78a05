package scenarios

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"stolon/internal/cluster"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

// DisturbancePeriod is how long one run of the profile Disturbances lasts, without its start and its final checks.
const DisturbancePeriod = 10 * time.Minute

// A disturbance is a fault after which the master must be the same.
type disturbance struct {
	name string
	// lane names the disturbances that happen one after the other. Those of different lanes overlap at random.
	lane string
	// inject returns when the disturbance has ended.
	inject func(disturber)
}

// A disturber injects the disturbances of one lane.
type disturber struct {
	*faults.Nemesis
	// restartOrLink is held while the master restarts, and while its keeper may have no link to the store, without
	// which it doesn't start a primary (protocol.md K2). The failover would be necessary.
	restartOrLink *semaphore.Weighted
	// severe counts the disturbances of all lanes of which two at once may block commits, and store those that stop or
	// slow down the store.
	severe, store *faultCounter
}

// A faultCounter shows whether disturbances have overlapped.
type faultCounter struct{ begun, ended atomic.Int64 }

func (c *faultCounter) begin() (end func()) {
	c.begun.Add(1)
	return func() { c.ended.Add(1) }
}

// beginSevere records the start of a severe disturbance. alone is false once another one has overlapped with it. end
// waits until the cluster has recovered, because a restarted keeper needs the store before it grants leases or starts a
// primary (protocol.md L4, K2).
func (n disturber) beginSevere() (alone func() bool, end func()) {
	number := n.severe.begun.Add(1)
	first := n.severe.ended.Load() == number-1
	alone = func() bool { return first && n.severe.begun.Load() == number }
	return alone, func() {
		n.Check.Await(n.World.Config.RecoveryTimeout, func() bool { return n.masterInService() && n.keepersRegistered() })
		n.World.Sleep(minGap / 2) // for the keepers and proxies to read the cluster data
		n.severe.ended.Add(1)
	}
}

// keepersRegistered reports whether the cluster data names the process of each keeper that runs.
func (n disturber) keepersRegistered() bool {
	keepers := n.World.ClusterData().Keepers
	return !slices.ContainsFunc(n.World.Processes(world.Keeper), func(p *world.Process) bool {
		return !p.Dead() && keepers[p.Name].Status.BootUUID != p.ID
	})
}

// holdSevere keeps a fault for up to three times failInterval. If allowsCommits is true, and no other severe fault
// overlaps with it, it is undone only after a commit (I20).
func holdSevere(n disturber, allowsCommits bool, inject func() (undo func())) {
	const limit = 2 * time.Minute // a degraded network or a slow disk lasts for up to one

	// Repeated crashes move the master. Its successor needs the store until a standby is in sync (protocol.md K5, S11).
	cd := n.World.ClusterData()
	lacksStandby := n.World.Config.Synchronous() && len(cd.Master().Status.SynchronousStandbys) == 0
	allowsCommits = allowsCommits && cd.IsMasterRouted() && !lacksStandby

	alone, end := n.beginSevere()
	defer end()
	defer n.World.Sleep(minGap)
	defer inject()()
	n.World.Sleep(n.RNG.Duration(time.Second, 3*n.World.Config.FailInterval()))
	if !allowsCommits {
		return
	}

	start := time.Now()
	defer n.World.StartWriteProbes()()
	if !n.Check.Await(limit, func() bool { return n.Check.AckedSince(start) || !alone() }) {
		n.Check.Failf(invariants.CommitsResume, "no write for %s during a disturbance that allows commits", limit)
	}
}

// hasSpare reports whether commits can continue without any one standby.
func hasSpare(n disturber) bool { return !n.World.Config.Synchronous() || n.World.Config.Keepers > 2 }

// excludeRestart holds restartOrLink until unlock is called, and the master has been in service for minGap.
func (n disturber) excludeRestart() (unlock func()) {
	_ = n.restartOrLink.Acquire(context.Background(), 1) // fails only with its context
	return func() {
		n.Check.Await(n.World.Config.RecoveryTimeout, n.masterInService)
		n.World.Sleep(minGap)
		n.restartOrLink.Release(1)
	}
}

// masterInService reports whether the master's keeper is registered and healthy, and its instance admits users.
func (n disturber) masterInService() bool {
	master := n.World.Master()
	status := n.World.ClusterData().Keepers[master.Name].Status
	return status.Healthy && status.BootUUID == master.ID && master.Host.Instance.State().AdmitsUsers
}

// laneGaps has the longest time between two disturbances of each lane. The shortest is minGap, in which the cluster
// recovers from the previous one: two pauses without a gap are one longer pause.
var laneGaps = map[string]time.Duration{
	"network":   2 * time.Minute,
	"links":     3 * time.Minute,
	"store":     3 * time.Minute,
	"disks":     3 * time.Minute,
	"outages":   4 * time.Minute,
	"processes": 30 * time.Second,

	Regressions: 15 * time.Second,
}

const minGap = 10 * time.Second

var disturbances = []disturbance{
	{"loss", "network", degrade(true, false)},
	{"delay", "network", degrade(false, true)},
	{"loss-and-delay", "network", degrade(true, true)},
	{"broken-store-link", "links", breakStoreLink},
	{"broken-member-link", "links", breakMemberLink},
	{"broken-postgres-link", "links", breakPostgresLink},
	{"broken-proxy-link", "links", breakProxyLink},
	{"broken-machine-link", "links", breakMachineLink},
	{"restart-without-store", "links", restartWithoutStore},
	{"slow-store", "store", slowDownStore},
	{"keeper-down", "outages", keepStandbyDown},
	{"store-outage", "outages", stopStore},
	{"slow-disk", "disks", slowDownDisk},
	{"pause-process", "processes", pauseProcess},
	{"pause-postgres", "processes", pausePostgres},
	{"pause-machine", "processes", pauseMachine},
	{"restart-process", "processes", restartProcess},
	{"restart-postgres", "processes", restartPostgres},

	{"pause-as-delay-begins", Regressions, pauseAsDelayBegins},
	{"restart-before-slow-writes", Regressions, restartBeforeSlowWrites},
}

// ConfigureDisturbances selects the profile Disturbances, with the default timeouts. only is "all", or a list of the
// names of disturbances and lanes, separated by commas.
func ConfigureDisturbances(c *world.Config, only string) error {
	r := rng.Source(c.Seed).Derive("disturbances")
	keepers := 2 + int(c.Seed%2)
	*c = world.Config{
		Seed:            c.Seed,
		Profile:         world.Disturbances,
		Spec:            cluster.Spec{InitMode: new(cluster.InitNew)},
		Keepers:         keepers,
		Sentinels:       rng.Pick(&r, 2, 2, keepers),
		Proxies:         rng.Pick(&r, 2, 2, keepers),
		Clients:         1,
		StoreEndpoints:  rng.Pick(&r, 1, world.StoreMembers, world.StoreMembers),
		FaultPeriod:     DisturbancePeriod,
		RecoveryTimeout: 200 * time.Second,
	}
	c.RandomizeReplication(&r)

	for name := range strings.SplitSeq(only, ",") {
		before := len(c.OptionalFaults)
		for _, d := range disturbances {
			inAll := d.lane != Regressions
			if name == d.name || name == d.lane || (name == "all" && inAll) {
				c.OptionalFaults = append(c.OptionalFaults, d.name)
			}
		}
		if len(c.OptionalFaults) == before {
			return fmt.Errorf("no disturbance is named %q; see tests/sim/scenarios/disturbances.go", name)
		}
	}
	return nil
}

// RunDisturbances injects the enabled disturbances for Config.FaultPeriod, and returns when all have ended.
func RunDisturbances(n *faults.Nemesis) {
	w := n.World
	for range n.RNG.IntN(world.StoreMembers) {
		w.Store.ElectNextMember()
	}

	end := time.Now().Add(w.Config.FaultPeriod)
	restartOrLink := semaphore.NewWeighted(1)
	var severe, store faultCounter
	var lanes sync.WaitGroup
	for _, lane := range cluster.SortedKeys(laneGaps) {
		enabled := slices.DeleteFunc(slices.Clone(disturbances), func(d disturbance) bool {
			return d.lane != lane || !slices.Contains(w.Config.OptionalFaults, d.name)
		})
		n := disturber{faults.NewNemesis(w, n.Check, lane), restartOrLink, &severe, &store}
		lanes.Go(func() {
			for len(enabled) > 0 && !n.Check.Violated() {
				w.Sleep(min(n.RNG.Duration(minGap, laneGaps[lane]), time.Until(end)))
				if !time.Now().Before(end) {
					return
				}
				rng.Pick(n.RNG, enabled...).inject(n)
			}
		})
	}
	lanes.Wait()
}

// hold undoes a fault after a time between the limits.
func hold(n disturber, shortest, longest time.Duration, undo func()) {
	n.World.Sleep(n.RNG.Duration(shortest, longest))
	undo()
}

// degrade affects one pair of machines, all links of one machine, or the whole network.
func degrade(loss, delay bool) func(disturber) {
	return func(n disturber) {
		a, b := twoMachines(n)
		d := rng.Pick(n.RNG, world.Degradation{A: a, B: b}, world.Degradation{A: a}, world.Degradation{})
		if loss {
			d.LossPercent = 1 + n.RNG.IntN(5)
		}
		if delay {
			d.Delay = n.RNG.Duration(50*time.Millisecond, 500*time.Millisecond)
		}
		hold(n, 5*time.Second, time.Minute, n.World.Network.Degrade(d))
	}
}

// twoMachines returns the machine of a keeper, preferably the master's, and another one.
func twoMachines(n disturber) (a, b int) {
	a = n.Pick(world.Keeper).Machine()
	return a, 1 + (a+n.RNG.IntN(world.StoreMembers-1))%world.StoreMembers
}

// holdPartition breaks links for up to three times failInterval. silencesMaster says that this may disconnect the
// master's keeper from the store. allowsCommits is as for holdSevere.
func holdPartition(n disturber, silencesMaster, allowsCommits bool, links ...world.Link) {
	if silencesMaster {
		defer n.excludeRestart()()
	}
	holdSevere(n, allowsCommits, func() func() { return n.World.Network.Partition(links...) })
}

// keepStandbyDown kills the keeper and the instance of a standby.
func keepStandbyDown(n disturber) {
	if all := standbys(n.World); len(all) > 0 {
		holdSevere(n, hasSpare(n), func() func() { return n.KillHost(rng.Pick(n.RNG, all...)) })
	}
}

// stopStore disconnects all processes from the store, and sometimes kills the instance of a standby meanwhile. The
// other lanes add other faults.
func stopStore(n disturber) {
	holdSevere(n, true, func() func() {
		end, heal := n.store.begin(), n.StopStore()
		if all := standbys(n.World); len(all) > 0 && n.RNG.Chance(50) {
			n.KillPostgres(rng.Pick(n.RNG, all...), true)
		}
		return func() {
			heal()
			end()
		}
	})
}

func silenceTimeout(n disturber) time.Duration {
	return n.World.Config.Spec.Settings().EffectiveSilenceTimeout()
}

// breakStoreLink disconnects a process from all members of the store.
func breakStoreLink(n disturber) {
	p := anyProcess(n)
	holdPartition(n, p == n.World.Master(), true, world.NewLink(p.Name, world.StoreNode))
}

// breakMemberLink disconnects a process from one member of the store.
func breakMemberLink(n disturber) {
	p, member := anyProcess(n), world.StoreMember(1+n.RNG.IntN(world.StoreMembers))
	holdPartition(n, p == n.World.Master() && n.World.Config.StoreEndpoints == 1, true, world.NewLink(p.Name, member))
}

// breakPostgresLink disconnects two keepers with their instances.
func breakPostgresLink(n disturber) {
	a := n.Pick(world.Keeper)
	others := slices.DeleteFunc(n.World.Processes(world.Keeper), func(p *world.Process) bool { return p == a })
	b := rng.Pick(n.RNG, others...)
	holdPartition(n, false, hasSpare(n), linksBetween(a, b)...)
}

// breakProxyLink disconnects a proxy from a keeper and its instance. If that is the master, clients can use another
// proxy.
func breakProxyLink(n disturber) {
	holdPartition(n, false, true, world.NewLink(n.Pick(world.Proxy).Name, n.Pick(world.Keeper).Host.Node))
}

// breakMachineLink drops all packets between two machines. With a single endpoint, that may disconnect the master's
// whole machine from the store. Then clients would notice if a proxy or the synchronous standby lost the master too.
func breakMachineLink(n disturber) {
	w := n.World
	a, b := twoMachines(n)
	links := w.MachineLinks(a, b)
	silencesMaster := w.Config.StoreEndpoints == 1 && slices.Contains([]int{a, b}, w.Master().Machine())
	if silencesMaster {
		links = slices.DeleteFunc(links, func(l world.Link) bool {
			isReplication := w.Host(l[0]) != nil && w.Host(l[1]) != nil
			return isProxy(l[0]) || isProxy(l[1]) || (isReplication && w.Config.Synchronous())
		})
	}
	holdPartition(n, silencesMaster, hasSpare(n) && w.Config.StoreEndpoints > 1, links...)
}

func isProxy(node string) bool { return strings.HasPrefix(node, string(world.Proxy)) }

// restartWithoutStore kills the master's keeper while that has no link to the store. PostgreSQL keeps serving, but the
// new process can't show that it is alive, so the link returns within failInterval.
func restartWithoutStore(n disturber) {
	defer n.excludeRestart()()
	restartDisconnected(n, n.RNG.Duration(time.Second, 2*n.World.Config.FailInterval()))
}

// restartDisconnected kills the master's keeper when it has had no link to the store for that long.
func restartDisconnected(n disturber, after time.Duration) {
	w := n.World
	master := w.Master()
	_, end := n.beginSevere()
	defer end()
	heal := n.DisconnectFromStore(master)
	w.Sleep(after)

	restart := n.Kill(master)
	master.Wait()
	hold(n, 100*time.Millisecond, time.Second, restart)
	hold(n, time.Second, w.Config.FailInterval()/4, heal)
}

// slowDownStore delays all messages, or only the writes, as a slow disk of the store does.
func slowDownStore(n disturber) {
	field := rng.Pick(n.RNG,
		func(f *world.StoreFaults) *time.Duration { return &f.Latency },
		func(f *world.StoreFaults) *time.Duration { return &f.Jitter },
		storeWriteLatency,
	)
	latency := n.RNG.Duration(50*time.Millisecond, 2*time.Second)
	defer n.store.begin()()
	hold(n, 5*time.Second, time.Minute, faults.SetStoreFault(n.Nemesis, field, latency))
}

func storeWriteLatency(f *world.StoreFaults) *time.Duration { return &f.WriteLatency }

// slowDownDisk makes the writes of an instance take up to 3 s each.
func slowDownDisk(n disturber) {
	keeper, longest := n.Pick(world.Keeper), n.RNG.Duration(200*time.Millisecond, 3*time.Second)
	n.World.Trace.Printf("fault: writes of %s take up to %s", keeper.Name, longest)
	for end := time.Now().Add(n.RNG.Duration(5*time.Second, time.Minute)); time.Now().Before(end); {
		hold(n, 100*time.Millisecond, longest, keeper.Host.Instance.HangDisk())
		n.World.Sleep(10 * time.Millisecond)
	}
	n.World.Trace.Printf("undo: slow writes of %s", keeper.Name)
}

// pauseLength returns a time that is at least 1 s shorter than silenceTimeout, and often exactly that.
func pauseLength(n disturber) time.Duration {
	longest := silenceTimeout(n) - time.Second
	return rng.Pick(n.RNG, longest, n.RNG.Duration(100*time.Millisecond, longest))
}

func anyProcess(n disturber) *world.Process {
	return n.Pick(rng.Pick(n.RNG, world.Keeper, world.Keeper, world.Sentinel, world.Proxy))
}

func pauseProcess(n disturber) {
	defer n.Pause(anyProcess(n))()
	n.World.Sleep(pauseLength(n))
}

func pausePostgres(n disturber) {
	defer n.FreezePostgres(n.Pick(world.Keeper))()
	n.World.Sleep(pauseLength(n))
}

func pauseMachine(n disturber) { pauseMachineOf(n, n.Pick(world.Keeper), pauseLength(n)) }

// pauseMachineOf stops a virtual machine, with its member of the store. Packets to it are lost meanwhile.
func pauseMachineOf(n disturber, keeper *world.Process, length time.Duration) {
	w, machine := n.World, keeper.Machine()
	defer n.FreezePostgres(keeper)()
	for _, p := range w.Processes(world.Keeper, world.Sentinel, world.Proxy) {
		if p.Machine() == machine {
			defer n.Pause(p)()
		}
	}
	defer w.Network.Isolate(machine)()

	election := n.RNG.Duration(time.Second, 2*time.Second)
	if w.Store.LeadingMember() == machine && election < length {
		w.Sleep(election)
		w.Store.ElectNextMember()
		length -= election
	}
	w.Sleep(length)
}

// restartProcess kills or terminates a process, which a service manager starts again within a second.
func restartProcess(n disturber) {
	p := anyProcess(n)
	if p == n.World.Master() {
		defer n.excludeRestart()()
		p = n.World.Master() // it may have been restarted meanwhile
		defer n.Check.MasterRestarts(n.delayedByStore())()
	}
	if p.Dead() {
		return // the keeper is down
	}
	_, end := n.beginSevere()
	defer end()
	if p.Kind == world.Proxy || p == n.World.Master() {
		defer n.Check.ExpectDisconnections()()
	}
	restart := rng.Pick(n.RNG, n.Kill, n.Terminate)(p)
	p.Wait()
	hold(n, 100*time.Millisecond, time.Second, restart)
	n.World.Sleep(world.MaxRecoveryTime + time.Second)
}

// delayedByStore returns a function that reports whether a restart that begins now has taken longer than it does by
// itself, and has overlapped with a disturbance of the store.
func (n disturber) delayedByStore() func() bool {
	const longestRestart = 10 * time.Second

	start, ended := time.Now(), n.store.ended.Load()
	return func() bool { return time.Since(start) > longestRestart && n.store.begun.Load() > ended }
}

// restartPostgres kills an instance, which its keeper starts again. A master may be replaced for that (protocol.md
// F2).
func restartPostgres(n disturber) {
	keeper := n.Pick(world.Keeper)
	if keeper == n.World.Master() {
		defer n.excludeRestart()()
		defer n.Check.ExpectDisconnections()()
		keeper = n.World.Master() // it may have been restarted meanwhile
	}
	_, end := n.beginSevere()
	defer end()
	n.KillPostgres(keeper, true)
	n.World.Sleep(world.MaxRecoveryTime + time.Second)
}
