// Package faults injects random faults into a [world.World].
//
// [All] is the table of faults, and [Nemesis.InjectRandom] draws from it. The methods of Nemesis
// are also the building blocks of the scripted faults in package scenarios.
package faults

import (
	"context"
	"slices"
	"sync"
	"time"

	"stolon/tests/sim/invariants"
	"stolon/tests/sim/rng"
	"stolon/tests/sim/world"
)

// A Nemesis injects the faults of one phase of a run. Only one goroutine may use its RNG.
type Nemesis struct {
	World *world.World
	Check *invariants.Checker
	RNG   *rng.Source

	ending chan struct{} // closed when all faults must end
	wg     sync.WaitGroup
}

// NewNemesis returns a nemesis. The name of the phase seeds its RNG. A caller that injects random faults
// must call Heal.
func NewNemesis(w *world.World, check *invariants.Checker, phase string) *Nemesis {
	return &Nemesis{World: w, Check: check, RNG: new(w.RNG(phase)), ending: make(chan struct{})}
}

// InjectRandom injects faults, which overlap, for Config.FaultPeriod.
func (n *Nemesis) InjectRandom() {
	config := n.World.Config
	var lottery []Fault // each fault as often as its weight says
	for _, fault := range All() {
		if fault.enabled(config) {
			lottery = append(lottery, slices.Repeat([]Fault{fault}, fault.Weights[config.Profile])...)
		}
	}
	if len(lottery) == 0 {
		return
	}

	for end := time.Now().Add(config.FaultPeriod); time.Now().Before(end) && !n.Check.Violated(); {
		n.World.Sleep(n.gap())
		if undo, after := rng.Pick(n.RNG, lottery...).Inject(n); undo != nil {
			n.undoAfter(after, undo)
		}
	}
}

// gap returns the time until the next fault.
func (n *Nemesis) gap() time.Duration {
	longest := max(n.World.Config.FailInterval(), 4*time.Second)
	switch {
	case n.World.Config.Profile == world.Transient:
		return n.RNG.Duration(2*longest, 3*longest)
	case n.RNG.Chance(30): // correlated faults
		return n.RNG.Duration(time.Millisecond, 300*time.Millisecond)
	default:
		return n.RNG.Duration(100*time.Millisecond, longest)
	}
}

// undoAfter calls undo after d, or shortly after Heal is called.
func (n *Nemesis) undoAfter(d time.Duration, undo func()) {
	stagger := n.RNG.Duration(time.Millisecond, 500*time.Millisecond)
	n.wg.Go(func() {
		if !n.sleep(d) {
			n.World.Sleep(stagger)
		}
		undo()
	})
}

// sleep waits for d. It returns false as soon as Heal is called.
func (n *Nemesis) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-n.ending:
		return false
	}
}

// onEvent calls f in the background at the next matching event, unless Heal is called first.
func (n *Nemesis) onEvent(filter func(world.Event) bool, f func(world.Event)) {
	next := n.World.Events.Next(filter)
	n.wg.Go(func() {
		select {
		case event := <-next:
			f(event)
		case <-n.ending:
		}
	})
}

// Heal ends all faults and restarts all dead processes.
func (n *Nemesis) Heal() {
	close(n.ending)
	n.wg.Wait()

	n.World.Store.SetFaults(func(f *world.StoreFaults) { *f = world.StoreFaults{} })
	n.RestartDead(world.Keeper, world.Sentinel, world.Proxy)
	n.wg.Wait()
}

// RestartDead restarts the dead processes of those kinds in the background.
func (n *Nemesis) RestartDead(kinds ...world.Kind) {
	for _, p := range n.World.Processes(kinds...) {
		if !p.Dead() {
			continue
		}
		delay := n.RNG.Duration(time.Millisecond, 300*time.Millisecond)
		n.wg.Go(func() {
			p.Wait()
			n.World.Sleep(delay)
			p.Restart()
		})
	}
}

// Pick returns a random process of the kind. Among keepers it prefers the master's.
func (n *Nemesis) Pick(kind world.Kind) *world.Process {
	if master := n.World.Master(); kind == world.Keeper && master != nil && n.RNG.Chance(55) {
		return master
	}
	return rng.Pick(n.RNG, n.World.Processes(kind)...)
}

// shortDuration returns a duration for which no fault counts as a failure.
func (n *Nemesis) shortDuration() time.Duration {
	config := n.World.Config
	longest := min(config.FailInterval()*2/3, config.SilenceTimeout()-2*config.SleepInterval())
	return n.RNG.Duration(10*time.Millisecond, longest)
}

// BelowSilenceTimeout shortens d to the longest silence of a master's whole host that must cause no failover.
func (n *Nemesis) BelowSilenceTimeout(d time.Duration) time.Duration {
	return min(d, n.World.ClusterData().Cluster.Spec.Settings().EffectiveSilenceTimeout()-time.Second)
}

// AnyDuration returns a duration between a moment and longer than any timeout.
func (n *Nemesis) AnyDuration() time.Duration {
	if n.RNG.Chance(40) {
		return n.shortDuration()
	}
	config := n.World.Config
	return n.RNG.Duration(config.FailInterval()/2, max(4*config.FailInterval(), 2*config.SilenceTimeout()))
}

// profileDuration is shortDuration in the profile Transient, and otherwise AnyDuration.
func (n *Nemesis) profileDuration() time.Duration {
	if n.World.Config.Profile == world.Transient {
		return n.shortDuration()
	}
	return n.AnyDuration()
}

// Kill kills a process.
func (n *Nemesis) Kill(p *world.Process) (restart func()) {
	n.World.Trace.Printf("fault: kill %s", p.ID)
	p.Kill()
	return p.Restart
}

// Terminate asks a process to shut down.
func (n *Nemesis) Terminate(p *world.Process) (restart func()) {
	n.World.Trace.Printf("fault: terminate %s", p.ID)
	p.Terminate()
	return p.Restart
}

// Pause stops a process with SIGSTOP.
func (n *Nemesis) Pause(p *world.Process) (resume func()) {
	p.Pause()
	return n.traced("pause "+p.ID, p.Resume)
}

// KillPostgres kills a keeper's postmaster, and with backends all its child processes.
func (n *Nemesis) KillPostgres(keeper *world.Process, backends bool) {
	n.World.Trace.Printf("fault: kill the postmaster of %s, with backends: %t", keeper.Name, backends)
	keeper.Host.Instance.Kill(backends)
	if !keeper.Dead() {
		n.Check.PostgresCrashed(keeper.Name)
	}
}

// KillHost kills a keeper and its PostgreSQL.
func (n *Nemesis) KillHost(keeper *world.Process) (restart func()) {
	restart = n.Kill(keeper)
	n.KillPostgres(keeper, true)
	return restart
}

// KillContainer is "docker kill". The container's address disappears shortly after its processes.
func (n *Nemesis) KillContainer(keeper *world.Process) (restart func()) {
	links := n.HostLinks(keeper)
	n.KillHost(keeper)
	n.World.Sleep(n.RNG.Duration(3*time.Millisecond, 300*time.Millisecond))
	return sequence(n.World.Network.Partition(links...), keeper.Restart)
}

// FreezePostgres stops all processes of a keeper's instance with SIGSTOP.
func (n *Nemesis) FreezePostgres(keeper *world.Process) (resume func()) {
	return n.traced("freeze the postgres of "+keeper.Name, keeper.Host.Instance.Freeze())
}

// HangPostmaster stops only the postmaster: sessions continue, but no new one begins.
func (n *Nemesis) HangPostmaster(keeper *world.Process) (resume func()) {
	return n.traced("hang the postmaster of "+keeper.Name, keeper.Host.Instance.HangPostmaster())
}

// BreakPostgres kills a keeper's instance and makes each start fail.
func (n *Nemesis) BreakPostgres(keeper *world.Process) (repair func()) {
	instance := keeper.Host.Instance
	instance.BreakStart(true)
	instance.Kill(true)
	return n.traced("break the postgres of "+keeper.Name, func() { instance.BreakStart(false) })
}

// OverflowSnapshot opens a transaction with many savepoints on the master, and runs a checkpoint there and then on the
// standbys. A standby that restarts from that checkpoint accepts no connections until the transaction has ended.
func (n *Nemesis) OverflowSnapshot(master *world.Process) (end func()) {
	end = n.traced("overflow the snapshot of "+master.Name, master.Host.Instance.OverflowSnapshot())
	checkpoint := func(h *world.Host) {
		ctx, cancel := context.WithTimeout(n.World.Context(), time.Second)
		defer cancel()
		_ = h.Instance.Client().Checkpoint(ctx, false) // it may be down
	}

	checkpoint(master.Host)
	for _, h := range n.World.Hosts() {
		if h != master.Host {
			checkpoint(h)
		}
	}
	return end
}

// DisconnectFromStore partitions processes from the store.
func (n *Nemesis) DisconnectFromStore(processes ...*world.Process) (heal func()) {
	var links []world.Link
	for _, p := range processes {
		links = append(links, world.NewLink(p.Name, world.StoreNode))
	}
	return n.World.Network.Partition(links...)
}

// StopStore partitions all processes from the store.
func (n *Nemesis) StopStore() (heal func()) {
	return n.DisconnectFromStore(n.World.Processes(world.Keeper, world.Sentinel, world.Proxy)...)
}

// SetStoreFault sets the field of the store's faults that field points to. undo resets it.
func SetStoreFault[T any](n *Nemesis, field func(*world.StoreFaults) *T, value T) (undo func()) {
	set := func(prefix string, value T) {
		n.World.Store.SetFaults(func(f *world.StoreFaults) { *field(f) = value })
		n.World.Trace.Printf("%s: store %+v", prefix, n.World.Store.Faults())
	}
	set("fault", value)
	return func() { set("undo", *new(T)) }
}

// BreakStoreWrites makes the store answer only reads.
func (n *Nemesis) BreakStoreWrites(mode world.WriteMode) (undo func()) {
	return SetStoreFault(n, func(f *world.StoreFaults) *world.WriteMode { return &f.Writes }, mode)
}

// LinksToPostgres returns the links between a keeper's instance and the other processes of those kinds.
func (n *Nemesis) LinksToPostgres(keeper *world.Process, kinds ...world.Kind) []world.Link {
	var links []world.Link
	for _, p := range n.World.Processes(kinds...) {
		if p.Name != keeper.Name {
			links = append(links, world.NewLink(p.Name, keeper.Host.Node))
		}
	}
	return links
}

// ReplicationLinks returns the links between a keeper's instance and all other instances.
func (n *Nemesis) ReplicationLinks(keeper *world.Process) []world.Link {
	var links []world.Link
	for _, h := range n.World.Hosts() {
		if h != keeper.Host {
			links = append(links, world.NewLink(keeper.Host.Node, h.Node))
		}
	}
	return links
}

// HostLinks returns all links to a keeper's instance.
func (n *Nemesis) HostLinks(keeper *world.Process) []world.Link {
	return append(n.LinksToPostgres(keeper, world.Proxy, world.Sentinel, world.Keeper), n.ReplicationLinks(keeper)...)
}

// ConnectToProxies opens a new connection to each proxy, which makes it dial the master.
func (n *Nemesis) ConnectToProxies() {
	for _, proxy := range n.World.Processes(world.Proxy) {
		n.wg.Go(func() {
			ctx, cancel := context.WithTimeout(n.World.Context(), time.Second)
			defer cancel()
			if conn, err := n.World.Network.DialProxy(ctx, "probe", proxy.Name, 0); err == nil {
				n.World.Sleep(time.Second)
				_ = conn.Close()
			}
		})
	}
}

// traced records a fault that has just been injected, and later its end.
func (n *Nemesis) traced(fault string, undo func()) func() {
	n.World.Trace.Printf("fault: %s", fault)
	return func() {
		n.World.Trace.Printf("undo: %s", fault)
		undo()
	}
}

// sequence returns a function that calls the steps in order.
func sequence(steps ...func()) func() {
	return func() {
		for _, step := range steps {
			step()
		}
	}
}
