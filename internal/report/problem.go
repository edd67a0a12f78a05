package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

type (
	Problem = event.Problem
	Step    = event.Action
	Code    = event.Code
)

const (
	Paused           Code = "paused"
	PauseIgnored     Code = "pause-ignored"
	MasterGone       Code = "master-gone"
	KeeperGone       Code = "keeper-gone"
	PostgresDown     Code = "postgresql-down"
	NoWAL            Code = "standby-without-wal"
	NoProgress       Code = "no-progress"
	WritesWait       Code = "writes-wait-for-a-synchronous-standby"
	MasterUnreached  Code = "proxies-cannot-reach-master"
	NoProxy          Code = "no-proxy"
	NoSentinel       Code = "no-leading-sentinel"
	ProxyGone        Code = "proxy-gone"
	NoWrites         Code = "no-writes-to-the-store"
	KeeperRefuses    Code = "keeper-refuses"
	KeeperProblem    Code = "keeper-problem"
	SentinelProblem  Code = "sentinel-problem" // of a sentinel of 0.18, which publishes no codes
	SpecProblem      Code = "cluster-spec"
	NotArchiving     Code = "not-archiving"
	StrayKey         Code = "stray-key"
	ClusterDataWrong Code = "cluster-data-unusable"
)

// problems returns all problems, the most serious first.
func (r *reader) problems(rep Report) []Problem {
	out := r.stalledCopies(rep)
	if r.master != nil && r.Data.Cluster.Status.Phase == cluster.Normal {
		out = slices.Concat(r.pauseProblems(), r.masterProblems(rep), r.waitingWrites(rep), r.standbyProblems(rep), r.processProblems(rep), out)
		out = append(out, r.archiveProblems(rep)...)
	}
	leader := r.Sentinels[r.Leader]
	for _, p := range leader.Problems {
		p.Code = cmp.Or(p.Code, SentinelProblem)
		if (p.Code != WritesWait || !r.writesContinue()) && (p.Code == SentinelProblem || !slices.ContainsFunc(out, func(q Problem) bool { return q.Code == p.Code })) {
			out = append(out, p)
		}
	}
	return append(out, Recorded(r.In)...)
}

// start returns the first step for a keeper that no longer reports.
func start(k Keeper) Step {
	if k.State == KeeperSilence {
		return k.Location.inspect()
	}
	return k.Location.restart()
}

func readLog(k Keeper) Step { return k.Location.ShowLog("read its log") }

// ended says how the keeper has gone, and when.
func (k Keeper) ended() string {
	since := ""
	if k.LastSeen != nil {
		since = Ago(time.Duration(*k.LastSeen))
	}
	switch {
	case k.State == StoppedState && since != "":
		return "was stopped " + since + " ago"
	case k.State == StoppedState:
		return "was stopped"
	case k.State == Dead && since != "":
		return "is dead (last seen " + since + " ago)"
	case k.State == Dead:
		return "is dead"
	case since != "":
		return "has been silent for " + since
	}
	return "is silent"
}

func (r *reader) masterProblems(rep Report) []Problem {
	k, is := rep.master()
	if !is {
		return nil
	}
	switch {
	case k.Gone():
		steps := []Step{start(k)}
		if rep.Failover.Successor != "" && k.State != Dead {
			steps = append(steps, Step{"replace it now", "stolonctl failkeeper " + k.UID})
		}
		return []Problem{{MasterGone, fmt.Sprintf("The master's keeper, %s, %s.", k.UID, k.ended()), steps}}
	case k.lacksPostgres():
		return r.down(k)
	}
	var blind []string
	for _, p := range rep.Proxies {
		if (p.State == Unreachable || p.State == Holding && r.Data.Proxy.Spec.MasterDBUID != "") && !r.mayGetThrough(p) {
			blind = append(blind, p.UID)
		}
	}
	if len(blind) > 0 && k.State == Running {
		return []Problem{{MasterUnreached, fmt.Sprintf("%s %s can't reach the master %s at %s, so clients fail.", plural(len(blind), "Proxy", "Proxies"), strings.Join(blind, ", "), k.UID, k.Address),
			[]Step{{Do: "check the network between them, such as firewalls, and whether max_connections is reached"}, {"replace the master now, if its machine is cut off", "stolonctl failkeeper " + k.UID}}}}
	}
	return nil
}

// mayGetThrough reports whether a proxy that reported that it can't reach the master may have
// done so before it could. This is possible just after clients were routed to the master, and
// just after a pause, when the master may have been started.
func (r *reader) mayGetThrough(p Proxy) bool {
	for _, e := range slices.Backward(r.History) {
		switch ago := r.Now.Sub(e.Time); e.What {
		case event.ProxiesRouted:
			return p.State == Holding && !late(ago, r.set.ProxyCheckInterval.Duration)
		case event.Resumed, event.PauseExpired:
			return !late(ago, startTime+r.set.ProxyCheckInterval.Duration)
		}
	}
	return false
}

// isMasterNew reports whether clients were forwarded to the master for the first time a moment
// ago, so that its standbys may still be connecting to it.
func (r *reader) isMasterNew() bool {
	for _, e := range slices.Backward(r.History) {
		if e.What == event.ProxiesRouted {
			return r.Now.Sub(e.Time) < startTime
		}
	}
	return false
}

// startTime is how long PostgreSQL may take to start or stop before that is a problem.
const startTime = 10 * time.Second

// down returns the problem that a keeper's PostgreSQL isn't running, unless the keeper reports
// that itself.
func (r *reader) down(k Keeper) []Problem {
	if len(r.Keepers[k.UID].Problems) > 0 || k.State == NotReady && k.Since != nil && time.Duration(*k.Since) < startTime {
		return nil
	}
	what := "is not ready"
	if k.State == DoesNotStart {
		what = "does not start"
	}
	if k.Detail != "" {
		what += ": " + k.Detail
	}
	steps := []Step{readLog(k)}
	if k.Role == Standby && k.State == DoesNotStart {
		steps = append(steps, Step{"replace its data by a new copy of the master's, if it is damaged", "stolonctl reinit " + k.UID})
	}
	return []Problem{{PostgresDown, fmt.Sprintf("PostgreSQL on keeper %s %s.", k.UID, what), steps}}
}

// waitingWrites returns the problem that commits wait for standbys to which the master sends nothing,
// or for the placeholder in its list, which never confirms a commit.
func (r *reader) waitingWrites(rep Report) []Problem {
	word, spec := r.report(r.master), r.master.Spec
	if word == nil || !word.Healthy || !spec.SynchronousReplication || r.masterEnded(rep) {
		return nil
	}
	elected := r.Data.Proxy.Spec.MasterDBUID == "" // a moment ago: there are no clients yet, and the standbys are about to connect
	placeholder := len(spec.ExternalSynchronousStandbys) > 0 && !elected
	var who []string
	next := Step{Do: "writes continue when a standby streams from the master; the other problems say what prevents that"}
	if standbys := len(r.Data.DBs) - 1; placeholder && standbys < int(r.set.MinSynchronousStandbys) {
		who = append(who, fmt.Sprintf("minSynchronousStandbys is %d, and the number of standbys is %d", r.set.MinSynchronousStandbys, standbys))
		next = Step{Do: "start another keeper"}
	}
	for _, k := range rep.Keepers {
		db := r.Data.DBOf(k.UID)
		if db == nil || k.Role == Master || !placeholder && !(slices.Contains(spec.SynchronousStandbys, db.UID) && slices.Contains(word.Missing, db.UID)) {
			continue
		}
		if k.Gone() {
			who = append(who, k.UID+" "+k.ended())
			next = Step{Do: "start that keeper, or another one"}
		} else if !elected {
			who = append(who, k.UID+" "+k.lacks())
		}
	}
	if len(who) == 0 {
		return nil
	}
	steps := []Step{next}
	if !r.isMasterNew() { // otherwise a standby will follow it in a moment
		steps = append(steps, Step{"accept writes without a standby, at the risk of losing commits", `stolonctl update --patch '{"minSynchronousStandbys": 0}'`})
	}
	return []Problem{{WritesWait, fmt.Sprintf("writes wait for a synchronous standby: %s.", strings.Join(who, ", ")), steps}}
}

// masterEnded reports whether the master's PostgreSQL has ended together with its keeper.
func (r *reader) masterEnded(rep Report) bool {
	master, _ := rep.master()
	return master.State == Dead || master.State == StoppedState && r.Pause == nil
}

// lacks says why the standby of a running keeper confirms no commits.
func (k Keeper) lacks() string {
	switch k.State {
	case DoesNotStart, NotReady:
		return "has no PostgreSQL that is ready"
	case Joining, Copying:
		return "is " + string(k.State)
	case Streaming:
		return "is not in sync yet"
	}
	return "receives no WAL from the master"
}

// writesContinue reports whether writes no longer wait, although the leading sentinel said so: the
// master has reported since then that all synchronous standbys receive WAL, or no clients are
// forwarded to it yet.
func (r *reader) writesContinue() bool {
	if r.master == nil || r.Data.Proxy.Spec.MasterDBUID == "" {
		return true
	}
	word, spec := r.report(r.master), r.master.Spec
	return word != nil && word.Healthy && len(word.Missing) == 0 && len(spec.SynchronousStandbys) > 0 &&
		r.Written[Process{KeeperKind, spec.KeeperUID}] > r.Written[Process{SentinelKind, r.Leader}]
}

// patience is how long a copy or a restore may show no progress before that is a problem.
const patience = 5 * time.Minute

// stalledCopies returns problems for copies and restores that may hang.
func (r *reader) stalledCopies(rep Report) []Problem {
	out := []Problem{}
	for _, k := range rep.Keepers {
		since := time.Duration(deref(k.Since))
		doing := map[KeeperState]string{Restoring: "restoring a backup", Copying: "copying the master's data", Joining: "becoming a standby"}[k.State]
		if since < patience || doing == "" {
			continue
		}
		out = append(out, Problem{NoProgress, fmt.Sprintf("Keeper %s is %s, but has shown no progress for %s. It may hang, or just be slow.", k.UID, doing, Ago(since)),
			[]Step{k.Location.listChildren(), readLog(k)}})
	}
	return out
}

func (r *reader) standbyProblems(rep Report) []Problem {
	out := r.allWithoutWAL(rep)
	together := len(out) > 0
	master, _ := rep.master()
	masterRuns := master.State == Running
	for _, k := range rep.Keepers {
		switch {
		case k.Role == Master:
		case k.Gone():
			steps := []Step{start(k)}
			if !master.Gone() || rep.Failover.Successor != "" { // otherwise it may be the only one that has every commit
				steps = append(steps, Step{"remove it, if it is gone for good", "stolonctl removekeeper " + k.UID})
			}
			out = append(out, Problem{KeeperGone, fmt.Sprintf("Keeper %s %s.", k.UID, k.ended()), steps})
		case k.lacksPostgres():
			out = append(out, r.down(k)...)
		case k.State == NotStreaming && !together && !slices.Contains(r.refused(), k.UID) && masterRuns && r.Data.Proxy.Spec.MasterDBUID != "" && !r.isMasterNew():
			out = append(out, Problem{NoWAL, fmt.Sprintf("Standby %s receives no WAL from the master.", k.UID),
				[]Step{readLog(k), {Do: "check the network between the two machines, such as firewalls"}}})
		}
	}
	return out
}

// refused returns the keepers whose standbys the master refuses. They report why, and what to do.
func (r *reader) refused() []string {
	return slices.DeleteFunc(cluster.SortedKeys(r.Keepers), func(uid string) bool {
		return !event.Contains(r.Keepers[uid].Problems, event.NoReplication)
	})
}

// allWithoutWAL returns one problem if several standbys have lost the master at the same time.
// Then the master is a more likely cause than each standby: it may have died since its last
// report.
func (r *reader) allWithoutWAL(rep Report) []Problem {
	lost := 0
	master, _ := rep.master()
	for _, k := range rep.Keepers {
		switch {
		case k.Role == Master:
		case k.State == NotStreaming:
			lost++
		case k.serves():
			return nil
		}
	}
	if lost < 2 || len(r.refused()) > 0 || master.State != Running || r.Data.Proxy.Spec.MasterDBUID == "" || r.isMasterNew() {
		return nil
	}
	return []Problem{{NoWAL, fmt.Sprintf("No standby receives WAL from the master %s any more. The master may just have failed.", master.UID),
		[]Step{{Do: "look again in a few seconds; if this has not changed, check the network between the machines, such as firewalls"}, readLog(master)}}}
}

// processProblems returns the problems of proxies and sentinels.
func (r *reader) processProblems(rep Report) []Problem {
	var out []Problem
	if !slices.ContainsFunc(rep.Proxies, func(p Proxy) bool { return p.State != SilentState && p.State != Gone }) {
		out = append(out, Problem{NoProxy, "No proxy reports, so clients can't connect.", []Step{rep.Locate(ProxyKind, "").reviveAny()}})
	} else {
		for _, p := range rep.Proxies {
			if p.State == SilentState {
				out = append(out, Problem{ProxyGone, fmt.Sprintf("Proxy %s has been silent for %s. Its clients may fail, and a change of master may have to wait for it.", p.UID, Ago(time.Duration(deref(p.LastSeen)))),
					[]Step{rep.Locate(ProxyKind, p.UID).inspect()}})
			}
		}
	}
	if r.Leader == "" {
		out = append(out, Problem{NoSentinel, "No sentinel is leading, so a master that fails now is not replaced.", []Step{rep.Locate(SentinelKind, "").reviveAny()}})
	}
	return out
}

// Recorded returns the problems that processes have published, and those of the cluster data.
// They don't depend on the state of the cluster.
func Recorded(in In) []Problem {
	var out []Problem
	add := func(code Code, format string, args ...any) {
		out = append(out, Problem{Code: code, Text: fmt.Sprintf(format, args...)})
	}
	for _, uid := range cluster.SortedKeys(in.Keepers) {
		if why := in.Keepers[uid].Refuses; why != nil {
			out = append(out, Problem{Code: KeeperRefuses, Text: "keeper " + uid + ": " + why.Text, Remedy: why.Remedy})
		}
	}
	for _, key := range in.Strays {
		add(StrayKey, "key %q has no lease and belongs to no candidate in the sentinels' election. Sentinels of 0.17 wait for it forever. Delete it", key)
	}
	spec := in.Data.Cluster.Spec
	for _, why := range spec.Overrides() {
		add(SpecProblem, `cluster spec: %s; set another value with "stolonctl update --patch"`, why)
	}
	if why := spec.Settings().ArchiveOff(); why != "" {
		add(NotArchiving, "%s", why)
	}
	if missing := in.Data.Clone().Cluster.RestoreNewFields(in.NewFields); len(missing) > 0 {
		add(SpecProblem, "cluster spec: a program of 0.17 has removed %s. It applies again once a sentinel of this version leads", strings.Join(missing, ", "))
	}
	return slices.Concat(out, diskProblems(in), keeperProblems(in.Keepers))
}

// keeperProblems returns the problems that keepers have published, each once with all keepers that
// have it.
func keeperProblems(infos map[string]cluster.KeeperInfo) []Problem {
	var order []Problem
	have := map[string][]string{}
	for _, uid := range cluster.SortedKeys(infos) {
		for _, p := range infos[uid].Problems {
			if have[p.Text] == nil {
				order = append(order, p)
			}
			have[p.Text] = append(have[p.Text], uid)
		}
	}
	var out []Problem
	for _, p := range order {
		out = append(out, Problem{Code: KeeperProblem, Text: plural(len(have[p.Text]), "keeper", "keepers") + " " + strings.Join(have[p.Text], ", ") + ": " + p.Text, Remedy: p.Remedy})
	}
	return out
}

func plural(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// Unusable returns the report for cluster data that no process can work with.
func Unusable(in In, why string) Report {
	return Report{
		Cluster: in.Name, Time: in.Now, Condition: Down, Summary: "The cluster data is invalid. Every process ignores it and carries on as before.",
		Keepers: []Keeper{}, Sentinels: []Sentinel{}, Proxies: []Proxy{}, Problems: append(Recorded(in), Problem{Code: ClusterDataWrong, Text: why}),
	}
}
