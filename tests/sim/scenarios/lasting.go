package scenarios

import (
	"slices"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

// LastingFaults is the name of the scenario that checks I19 and I20.
const LastingFaults = "lasting-faults"

// resumeLimit is the time from the last fault to a commit with the default timeouts (I20).
const resumeLimit = 45 * time.Second

// smallDefaultCluster has the default timeouts, and few enough processes for each fault to matter.
var smallDefaultCluster = Requirement{
	Holds: selected.Holds,
	Configure: func(c *world.Config) {
		r := rng.Source(c.Seed).Derive(LastingFaults)
		c.Spec = cluster.Spec{InitMode: new(cluster.InitNew)}
		c.RandomizeReplication(&r)
		c.Keepers, c.Proxies, c.Clients = rng.Pick(&r, 2, 3, 3), rng.Pick(&r, 1, 2), 1
		c.MonitorDisks = true
		c.FaultPeriod, c.RecoveryTimeout = time.Second, 200*time.Second
	},
}

// damage is what the lasting faults have broken. It decides what is possible without asking any process.
type damage struct {
	*faults.Nemesis
	proxies, keepers []*world.Process
	firstMaster      string // the master's keeper before the faults
	// firstCandidates could be elected before the fault, if there is only one. They still can afterwards, whatever the
	// sentinel has recorded since. Between two faults, a standby may rightly cease to be a candidate.
	firstCandidates []*world.Process

	mu      sync.Mutex
	links   map[world.Link]bool
	killed  map[string]bool // keepers
	useless map[string]bool // instances that are down or can't write, by keeper
	hung    map[string]bool // those of them that still run
}

// lastingFaults injects one or two faults, and keeps them for longer than any timeout.
func lastingFaults(n *faults.Nemesis) {
	w := n.World
	d := &damage{
		Nemesis: n, proxies: w.Processes(world.Proxy), keepers: w.Processes(world.Keeper),
		links: map[world.Link]bool{}, killed: map[string]bool{}, useless: map[string]bool{}, hung: map[string]bool{},
	}
	w.Sleep(n.RNG.Duration(5*time.Second, 10*time.Second))
	defer allowFailover(n)()

	count := 1 + n.RNG.IntN(2)
	d.firstMaster = w.MasterKeeper()
	if count == 1 {
		d.firstCandidates = candidates(w)
	}

	var endCheck func()
	for range count {
		if endCheck != nil {
			w.Sleep(n.RNG.Duration(time.Millisecond, 30*time.Second))
		}
		defer d.inject()()
		endCheck = n.Check.ExpectServiceKept(d.evidenceReachesLeader)
	}
	defer endCheck()

	w.Sleep(resumeLimit - writeLimit)
	if d.allowsCommits() {
		expectWriteFor(n, invariants.CommitsResume, "a lasting fault had had its time", writeLimit)
	}
}

// silentMasterLosesStandbys cuts the master's keeper off from the store, and later from the other keepers. An
// asynchronous master still commits, and only the proxies' probes show that (I19). Few seeds of lastingFaults draw
// these two faults.
func silentMasterLosesStandbys(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	var links []world.Link
	for _, keeper := range w.Processes(world.Keeper) {
		if keeper != master {
			links = append(links, linksBetween(master, keeper)...)
		}
	}

	w.Sleep(n.RNG.Duration(5*time.Second, 10*time.Second))
	defer allowFailover(n)()
	defer w.Network.Partition(world.NewLink(master.Name, world.StoreNode))()
	w.Sleep(n.RNG.Duration(time.Second, 10*time.Second))
	defer w.Network.Partition(links...)()
	defer n.Check.ExpectServiceKept(func(*world.Host) bool { return true })()
	w.Sleep(resumeLimit)
}

func (d *damage) inject() (undo func()) {
	keeper, proxy := d.Pick(world.Keeper), d.Pick(world.Proxy)
	others := slices.DeleteFunc(slices.Clone(d.keepers), func(p *world.Process) bool { return p == keeper })
	mark := func(sets ...map[string]bool) {
		d.mu.Lock()
		defer d.mu.Unlock()
		for _, set := range sets {
			set[keeper.Name] = true
		}
	}

	var links []world.Link
	switch node := keeper.Host.Node; d.RNG.IntN(9) {
	case 0:
		mark(d.killed, d.useless)
		return d.KillHost(keeper)
	case 1:
		mark(d.killed)
		return d.Kill(keeper)
	case 2:
		mark(d.useless, d.hung)
		return d.DegradeDisk(keeper, cluster.DiskHanging)
	case 3:
		links = append(links, world.NewLink(keeper.Name, world.StoreNode))
	case 4:
		links = append(links, world.NewLink(proxy.Name, world.StoreNode))
	case 5:
		links = linksBetween(keeper, rng.Pick(d.RNG, others...))
	case 6:
		links = append(links, world.NewLink(proxy.Name, node))
	case 7:
		links = d.LinksToPostgres(keeper, world.Proxy)
	default:
		links = d.HostLinks(keeper)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	for _, link := range links {
		d.links[link] = true
	}
	return d.World.Network.Partition(links...)
}

// linksBetween returns the links between two keepers with their instances.
func linksBetween(a, b *world.Process) []world.Link {
	return []world.Link{
		world.NewLink(a.Host.Node, b.Host.Node), world.NewLink(a.Name, b.Host.Node), world.NewLink(b.Name, a.Host.Node),
	}
}

func (d *damage) connected(a, b string) bool { return !d.links[world.NewLink(a, b)] }

// reports reports whether the process runs and reaches the store.
func (d *damage) reports(p *world.Process) bool {
	return !d.killed[p.Name] && d.connected(p.Name, world.StoreNode)
}

func (d *damage) proxyReaches(keeper *world.Process) bool {
	return slices.ContainsFunc(d.proxies, func(p *world.Process) bool {
		return d.reports(p) && d.connected(p.Name, keeper.Host.Node)
	})
}

// standbysOf counts the intact standbys that reach the master, other than except.
func (d *damage) standbysOf(master, except *world.Process) (count int) {
	for _, p := range d.keepers {
		isOther := p.Name != master.Name && p.Name != except.Name
		if isOther && d.reports(p) && !d.useless[p.Name] && d.connected(p.Host.Node, master.Host.Node) {
			count++
		}
	}
	return count
}

// evidenceReachesLeader reports whether a process that reaches the store can observe that the master serves (I19).
func (d *damage) evidenceReachesLeader(master *world.Host) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	keeper := d.keepers[slices.IndexFunc(d.keepers, func(p *world.Process) bool { return p.Host == master })]
	return d.reports(keeper) || d.proxyReaches(keeper) || d.standbysOf(keeper, keeper) > 0
}

// allowsCommits reports whether the spec and the safety rules allow a master that commits, and that a proxy reaches
// (I20).
func (d *damage) allowsCommits() bool {
	w, master, cd := d.World, d.World.Master(), d.World.ClusterData()
	synchronous, required := w.Config.Synchronous(), 0
	if synchronous {
		required = int(*w.Config.Spec.MinSynchronousStandbys)
	}
	commits := func(p *world.Process) bool {
		return d.reports(p) && !d.useless[p.Name] && d.proxyReaches(p) && d.standbysOf(p, master) >= required
	}

	_, hasCooldown := cd.Cluster.Status.Cooldowns[cluster.CooldownUnreachable]
	needsNoKeeper := !synchronous && cd.IsMasterRouted() && !d.useless[master.Name] && d.proxyReaches(master)
	switch {
	case commits(master) || needsNoKeeper:
		return true
	case master.Name != d.firstMaster && hasCooldown && len(d.useless) == 0:
		return false // the master has moved, and may stay for the cooldown (protocol.md F2)
	case d.hung[master.Name] && (!d.reports(master) || d.standbysOf(master, master) == 0):
		return false // only its keeper can observe the disk, and the successor must have all of its WAL
	}
	return slices.ContainsFunc(slices.Concat(candidates(w), d.firstCandidates), commits)
}
