package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
)

// An effect is what an event takes from the cluster until its repair. It determines the limits (chaos_limits.go).
type effect int

const (
	nothingLost       effect = iota // the instances and their replication continue
	plannedChange                   // a request interrupts clients briefly, and must lose no commit
	masterCrashes                   // the master's keeper can start PostgreSQL again
	masterLost                      // a standby must take over
	masterUnreachable               // as masterLost, but subject to the cooldown
	standbyLost                     // a synchronous standby, if there is one
	standbySlow                     // a synchronous standby delays commits until a spare replaces it
	masterSlow                      // the master commits at a lower rate, and must stay
	allStandbysLost
	storeLost
	allHostsLost
)

// A chaosEvent is a fault or a request, and what may be expected of the cluster after it.
type chaosEvent struct {
	// weight is how often it is drawn, and secondWeight how often as the second event.
	weight, secondWeight int
	effect               effect
	// slow means that the documentation allows it to be detected by a timeout.
	slow bool
	// needs lists what the other choices must satisfy.
	needs []func(choices) bool
	// inject starts the event. If it is nil, the event is the fault of the same name.
	inject func(*trial) (repair func())
}

func needs(all ...func(choices) bool) []func(choices) bool { return all }

func isPrimaryCluster(c choices) bool { return !c.isStandbyCluster() }
func hasArchive(c choices) bool       { return c.isOn(dimArchive) }
func lacksTLS(c choices) bool         { return !c.isOn(dimTLS) }
func hasStandby(c choices) bool       { return c[dimCondition] != keeperDown || c.number(dimKeepers) > 2 }
func commitsFreely(c choices) bool    { return !c.conditionImpedesCommits() }

func hasIntactStandbys(c choices) bool {
	return c[dimCondition] == none || c[dimCondition] == failingArchive
}

// canBlockReplay reports whether a query can block a standby's replay, and no keeper or other query interferes.
func canBlockReplay(c choices) bool {
	commitsWaitForIt := c.isOn(dimRemoteApply) && c.listsAllStandbys()
	return isPrimaryCluster(c) && hasIntactStandbys(c) && !commitsWaitForIt && c[dimWorkload] != "standby-queries"
}

// events has every fault of faults.go that isn't only for the benchmark, and the events that only chaos has.
var events = map[string]chaosEvent{
	"kill-master":      {weight: 22, secondWeight: 6, effect: masterLost},
	"kill-master-host": {weight: 22, secondWeight: 6, effect: masterLost, inject: (*trial).killMasterHost},
	"stop-master":      {weight: 1, secondWeight: 1, effect: masterLost, slow: true},
	"freeze-master":    {weight: 3, secondWeight: 1, effect: masterLost, slow: true},
	"silent-master":    {weight: 4, secondWeight: 1, effect: masterLost, slow: true},
	"partition-master": {
		weight: 8, secondWeight: 1, effect: masterLost, slow: true, inject: (*trial).partitionMaster,
	},
	"drop-master-port":         {weight: 2, secondWeight: 1, effect: masterUnreachable, slow: true},
	"failkeeper":               {weight: 5, effect: masterLost, inject: (*trial).failKeeper},
	"reader-kill-master":       {weight: 3, effect: masterLost, needs: needs(canBlockReplay)},
	"backlog-kill-master":      {weight: 3, effect: masterLost, needs: needs(isPrimaryCluster, hasIntactStandbys)},
	"hang-restore-kill-master": {weight: 3, effect: masterLost, needs: needs(hasArchive)},
	"fail-archive-kill-master": {weight: 3, effect: masterLost, needs: needs(hasArchive, isPrimaryCluster)},

	"kill-master-postgres":  {weight: 8, secondWeight: 3, effect: masterCrashes},
	"kill-backend":          {weight: 8, secondWeight: 3, effect: masterCrashes, inject: (*trial).killBackend},
	"delete-shared-memory":  {weight: 1, effect: masterCrashes, slow: true},
	"raise-max-connections": {weight: 1, effect: masterCrashes, needs: needs(isPrimaryCluster, hasIntactStandbys)},

	"switchover":        {weight: 20, secondWeight: 5, effect: plannedChange, needs: needs(isPrimaryCluster)},
	"reader-switchover": {weight: 2, effect: plannedChange, needs: needs(canBlockReplay)},
	"restart":           {weight: 4, effect: plannedChange, inject: (*trial).restartAll},
	"promote": {
		weight: 15, effect: plannedChange, needs: needs(choices.isStandbyCluster), inject: (*trial).promote,
	},

	"kill-sync-standby":      {weight: 4, secondWeight: 4, effect: standbyLost, needs: needs(hasStandby)},
	"freeze-sync-standby":    {weight: 1, secondWeight: 1, effect: standbyLost, needs: needs(hasStandby)},
	"silent-sync-standby":    {weight: 1, secondWeight: 1, effect: standbyLost, slow: true, needs: needs(hasStandby)},
	"drop-replication":       {weight: 1, secondWeight: 1, effect: standbyLost, needs: needs(hasStandby)},
	"freeze-wal-receiver":    {weight: 1, effect: standbyLost, needs: needs(hasStandby)},
	"full-kill-sync-standby": {weight: 1, effect: standbyLost, needs: needs(hasStandby)},
	"reinit":                 {weight: 4, effect: standbyLost, needs: needs(hasStandby), inject: (*trial).reinit},
	"freeze-both-standbys":   {weight: 1, secondWeight: 1, effect: allStandbysLost},

	"freeze-store": {weight: 1, secondWeight: 1, effect: storeLost},

	"cut-master": {weight: 20, secondWeight: 4, effect: masterLost, slow: true, inject: (*trial).cutMaster},
	"cut-sync-standby": {
		weight: 6, secondWeight: 2, effect: standbyLost, slow: true, needs: needs(hasStandby), inject: (*trial).cutStandby,
	},
	"cut-all": {weight: 14, secondWeight: 4, effect: allHostsLost, inject: (*trial).cutAll},

	"slow-sync-standby":       degradation(3, standbySlow),
	"slow-disk-sync-standby":  degradation(2, standbySlow),
	"lossy-sync-standby":      degradation(2, standbySlow),
	"drop-large-sync-standby": degradation(2, standbyLost),
	"slow-master-process":     degradation(2, masterSlow),
	"slow-disk-master":        degradation(2, masterSlow),
	"lossy-master":            degradation(2, masterSlow),
	"overload-master":         degradation(2, masterSlow),
	"drop-large-master":       degradation(3, masterLost),
	"stop-backend":            degradation(4, masterLost),

	"kill-master-keeper":      {weight: 2, secondWeight: 1},
	"freeze-all-keepers":      {weight: 1},
	"kill-sentinel-and-proxy": {weight: 1, secondWeight: 1},
	"freeze-leading-sentinel": {weight: 1, secondWeight: 1},
	"freeze-proxy":            {weight: 1, secondWeight: 1},
	"kill-store-member":       {weight: 1, secondWeight: 1},
	"stall-logins":            {weight: 1},
	"expire-certificate":      {weight: 1, needs: needs(lacksTLS)}, // it turns TLS on and off

	"change-passwords": {weight: 4, needs: needs(isPrimaryCluster, commitsFreely), inject: (*trial).changePasswords},
}

// degradation returns the event for a fault of degradations.go. These are judged by commits, which a standby cluster
// doesn't have.
func degradation(weight int, e effect) chaosEvent {
	return chaosEvent{weight: weight, effect: e, slow: true, needs: needs(isPrimaryCluster, hasStandby)}
}

func (e chaosEvent) isPossible(c choices) bool {
	return !slices.ContainsFunc(e.needs, func(isSatisfied func(choices) bool) bool { return !isSatisfied(c) })
}

// faultNamed returns the fault of an event, or the zero value if only chaos has the event.
func faultNamed(name string) fault {
	for _, f := range allFaults() {
		if f.name == name {
			return f
		}
	}
	return fault{}
}

// crashesMaster reports whether an event ends the master's PostgreSQL without a shutdown.
func crashesMaster(name string) bool {
	isKilled := strings.HasSuffix(name, "kill-master") || name == "kill-master-host"
	return isKilled || name == "cut-master" || name == "cut-all" || events[name].effect == masterCrashes
}

// inject starts the event with that name.
func (x *trial) inject(name string) (repair func()) {
	x.logf("%s; the master is %s", name, x.master().UID)
	if crashesMaster(name) && x.primary == nil {
		x.crashed = append(x.crashed, x.master())
	}
	if inject := events[name].inject; inject != nil {
		return inject(x)
	}
	return faultNamed(name).inject(x.site)
}

// trialManager lets the trial judge the switchovers that faults request.
type trialManager struct {
	manager
	trial *trial
}

func (m trialManager) switchover() { m.trial.request("switchover", "--yes", "--discard-unreplicated") }

// request runs a command of stolonctl, and reports whether it has succeeded. It must end in time, and may fail only if
// a standby is impaired or may lag.
func (x *trial) request(args ...string) bool {
	command := x.StartCtl(args...)
	mark := x.ctlLogLength
	ended := poll(time.Now().Add(requestLimit), 10*time.Millisecond, func() bool { return !command.Running() })
	command.Kill()
	output := strings.TrimSpace(command.Log()[mark:])
	x.ctlLogLength = command.Mark()
	x.logf("stolonctl %s:\n%s", strings.Join(args, " "), output)

	switch {
	case !ended:
		x.report(finding{symptom: requestHangs}, "stolonctl %s has not ended after %s", args[0], requestLimit)
	case command.AwaitExit(timeout) == 0:
		return true
	case x.mayRefuseRequest():
		x.notes = append(x.notes, args[0]+" failed")
	default:
		x.report(finding{symptom: requestFails}, "stolonctl %s: %s", args[0], output)
	}
	return false
}

// failKeeper returns when the master has changed. If no standby can take over, nothing happens (switchover.md).
func (x *trial) failKeeper() (repair func()) {
	if x.request("failkeeper", x.master().UID) {
		poll(time.Now().Add(fastLimit), 50*time.Millisecond, func() bool {
			serving := x.servingKeeper()
			return serving != nil && serving != x.master()
		})
	}
	return noRepair
}

// killMasterHost kills the keeper and all of PostgreSQL at once. With "kill-master", backends outlive the postmaster
// and complete their statements, so the old master's WAL rarely ends inside a record.
func (x *trial) killMasterHost() (repair func()) {
	x.master().Kill()
	if !x.master().KillAllOfPostgres() {
		x.t.Fatalf("%s has no PostgreSQL to kill", x.master().UID)
	}
	return x.master().Start
}

// partitionMaster separates the master's host from the other hosts. Clients still reach its proxy, which forwards their
// commits and cancel requests until its lease expires.
func (x *trial) partitionMaster() (repair func()) {
	for i, other := range x.hosts {
		if i != x.masterHost {
			x.network.Partition(x.hosts[x.masterHost], other)
		}
	}
	return x.network.Heal
}

// killBackend kills the backends of the application, as the kernel does when it runs out of memory.
func (x *trial) killBackend() (repair func()) {
	// A new master may not admit the application yet.
	app := asApp(x.master().SQL())
	app.AwaitQuery(recoveryLimit, "select 1", "1")
	app.Hold("select 1")
	if len(x.master().SignalServer(appRole, unix.SIGKILL)) == 0 {
		x.t.Fatalf("%s has no backend of %s", x.master().UID, appRole)
	}
	return noRepair
}

// restartAll restarts the standbys, and then the master, in half of the trials without a switchover.
func (x *trial) restartAll() (repair func()) {
	inPlace := x.choices.number(dimMoment)%100 == 0 || x.choices.isStandbyCluster()
	args := []string{"restart", "--all", "--yes", fmt.Sprint("--in-place=", inPlace)}
	if x.choices[dimCondition] == keeperDown {
		args = append(args, "--timeout=10s") // the command may not know yet that the keeper is down, and wait for it
	}
	x.request(args...)
	return noRepair
}

func (x *trial) reinit() (repair func()) {
	x.reinitialized = x.syncStandby()
	x.request("reinit", "--yes", "--last-standby", x.reinitialized.UID)
	return noRepair
}

// promote stops the primary of a standby cluster, and promotes the cluster.
func (x *trial) promote() (repair func()) {
	x.runProgram("", "pg_ctl", "stop", "-D", x.primary.dataDir, "-m", "fast")
	x.primary = nil
	x.Ctl("promote", "--yes")
	x.clients.startWriters()
	return noRepair
}

// changePasswords follows ssl.md: first the standbys' keepers get the new passwords, then the master's.
func (x *trial) changePasswords() (repair func()) {
	superuser := fmt.Sprint("superuser", time.Now().UnixNano())
	replication := fmt.Sprint("replication", time.Now().UnixNano())
	marks := x.markLogs()
	for _, k := range x.Keepers {
		if k != x.master() {
			x.writePasswords(k, superuser, replication)
		}
	}
	for _, k := range x.standbys() {
		k.AwaitLog(recoveryLimit, marks[k.Process], "passwords have changed")
	}

	x.writePasswords(x.master(), superuser, replication)
	x.Password = superuser
	harness.AwaitEvery(x.t, pollInterval, recoveryLimit, "the master accepts the new password", func() (string, bool) {
		err := x.master().SQL().Connect(readTimeout)
		return fmt.Sprint(err), err == nil
	})
	return noRepair
}
