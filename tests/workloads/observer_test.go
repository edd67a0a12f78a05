//go:build integration

package workloads

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/status/live"
	"stolon/tests/lib/harness"
)

// sampleInterval is how often the observer reads the store.
const sampleInterval = 500 * time.Millisecond

// A findingKind is something that must not happen to a healthy cluster.
type findingKind string

const (
	masterChanged    findingKind = "change of master"
	resynced         findingKind = "resync"
	restarted        findingKind = "restart"
	crashed          findingKind = "crash"
	unreplicated     findingKind = "commits without a standby"
	sessionEnded     findingKind = "error of a client"
	falseOutage      findingKind = "status reports an outage while clients commit"
	unreportedOutage findingKind = "status reports no outage while clients can't commit"
	harmfulAdvice    findingKind = "status gives harmful advice"
)

type finding struct {
	kind   findingKind
	detail string
}

// An observer watches a site from outside: through the store, the instances' processes and logs, and the results that
// clients get. Its methods may be called concurrently.
type observer struct {
	site        *site
	began       time.Time
	master      *harness.Keeper
	postmasters map[*harness.Keeper]int
	logMarks    map[*harness.Keeper]int
	// stop makes the last inspection, and ends the observation.
	stop func()

	mu          sync.Mutex
	found       []finding
	service     timeline
	errors      []clientError
	requestedAt time.Time // of the switchover; zero before
	fenced      bool      // the switchover has disconnected the clients
	listed      []string  // the synchronous standbys in the last sample
	unlistings  int       // how often one of them has left that list before the switchover
	lastReports string    // the keepers' stages in the last sample
}

type clientError struct {
	at     time.Time
	client client
	err    error
}

func startObserver(t *testing.T, s *site) *observer {
	o := &observer{
		site:        s,
		began:       time.Now(),
		postmasters: map[*harness.Keeper]int{},
		logMarks:    map[*harness.Keeper]int{},
	}
	o.service = timeline{began: o.began, hasWriter: s.conditions.others == othersWrite}
	o.master, _ = s.Roles()
	for _, k := range s.Keepers {
		o.postmasters[k] = k.Postmaster()
		o.logMarks[k] = k.Mark()
	}

	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() { o.watch(ctx) })
	watching.Go(func() { o.verifyOutages(ctx) })
	o.stop = sync.OnceFunc(func() {
		cancel()
		watching.Wait()
		o.inspectLogs()
	})
	t.Cleanup(o.stop)
	return o
}

// watch samples the site until ctx ends, and once more afterwards.
func (o *observer) watch(ctx context.Context) {
	var writes live.WriteTimer
	for running := true; running; {
		running = mono.Sleep(ctx, sampleInterval)
		o.inspectProcesses()
		if snapshot, err := o.loadStatus(context.WithoutCancel(ctx), &writes); err == nil {
			o.inspectStatus(snapshot)
		}
	}
}

// loadStatus returns what "stolonctl status --watch" would show.
func (o *observer) loadStatus(ctx context.Context, writes *live.WriteTimer) (live.Snapshot, error) {
	const storeTimeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()

	state, err := o.site.Store.State(ctx)
	if err != nil {
		return live.Snapshot{}, err
	}
	options := writes.Observe(state)
	options.Now = time.Now()
	return live.Load(ctx, o.site.Store, state, options)
}

func (o *observer) inspectProcesses() {
	o.mu.Lock()
	defer o.mu.Unlock()

	for k, pid := range o.postmasters {
		isStoppedOnRequest := k == o.master && !o.requestedAt.IsZero()
		if k.Postmaster() != pid && !isStoppedOnRequest {
			o.add(restarted, "the postmaster of %s has ended", k.UID)
		}
	}
}

func (o *observer) inspectStatus(snapshot live.Snapshot) {
	o.mu.Lock()
	defer o.mu.Unlock()

	sample := statusSample{at: time.Now(), Status: snapshot.Status}
	if master := snapshot.State.Keepers[snapshot.Status.Master].PostgresState; master != nil {
		sample.commitStage = master.Stages.Get(cluster.StageCommit)
	}
	o.service.reports = append(o.service.reports, sample)

	if master := snapshot.State.Data.Master(); master != nil && o.requestedAt.IsZero() {
		if len(o.listed) > 0 && len(master.Spec.SynchronousStandbys) == 0 {
			o.add(unreplicated, "%s the last standby has left the list, after %s", clock(sample.at), o.lastReports)
		}
		o.recordReports(snapshot.State.Keepers)
		o.unlistings += len(slices.DeleteFunc(o.listed, master.Lists))
		o.listed = slices.Clone(master.Spec.SynchronousStandbys)
	}

	for _, entry := range snapshot.State.History() {
		if entry.Time.Before(o.began) {
			continue
		}
		isRequested := !o.requestedAt.IsZero() && entry.Time.After(o.requestedAt)
		switch entry.What {
		case event.MasterFailed:
			o.add(masterChanged, "%s: %s", entry.What, entry.Why)
		case event.SwitchoverStarted, event.MasterElected:
			if !isRequested {
				o.add(masterChanged, "%s: %s", entry.What, entry.Why)
			}
		case event.SwitchoverFenced:
			o.fenced = isRequested
		case event.StandbyRewound, event.StandbyRestored, event.StandbyFromBaseBackup:
			o.add(resynced, "%s: %s: %s", entry.Keeper, entry.What, entry.Why)
		default:
		}
	}
}

// recordReports updates o.lastReports.
func (o *observer) recordReports(keepers map[string]cluster.KeeperInfo) {
	var reports []string
	for uid, info := range keepers {
		if state := info.PostgresState; state != nil {
			reports = append(reports, fmt.Sprintf("%s: healthy %t, awaits its disk %t, %+v",
				uid, state.Healthy, info.AwaitsDisk, state.Stages))
		}
	}
	o.lastReports = strings.Join(reports, "; ")
}

// crashMessages are what PostgreSQL logs if a process has crashed, and when it starts after an unclean shutdown.
var crashMessages = []string{
	"terminating any other active server processes",
	"database system was interrupted",
}

func (o *observer) inspectLogs() {
	o.mu.Lock()
	defer o.mu.Unlock()

	for k, mark := range o.logMarks {
		for _, message := range crashMessages {
			if k.Logged(mark, message) {
				o.add(crashed, "%s: %s", k.UID, message)
			}
		}
	}
}

// verifyOutages tries a commit if an outage is reported for long, and no client writes that could contradict it. An
// earlier commit would hide the wrong diagnoses that need a master without commits.
func (o *observer) verifyOutages(ctx context.Context) {
	for mono.Sleep(ctx, sampleInterval) {
		o.mu.Lock()
		outage, lasted := o.service.currentOutage()
		isDue := !o.service.hasWriter && lasted >= reportDelay && o.requestedAt.IsZero()
		o.mu.Unlock()
		if !isDue {
			continue
		}

		if o.tryCommit(minOutage) == nil {
			o.mu.Lock()
			o.add(falseOutage, "a commit completed at once, after %s of: %s", reportDelay, outage.Summary)
			o.mu.Unlock()
		}
		mono.Sleep(ctx, reportDelay)
	}
}

// tryCommit commits a row on a new session.
func (o *observer) tryCommit(timeout time.Duration) error {
	_, err := o.site.Proxies[0].SQL().Try(timeout, "insert into written values (0)")
	if err == nil {
		o.recordCommit()
	}
	return err
}

// add records a finding, unless it is known. The caller holds the mutex.
func (o *observer) add(kind findingKind, format string, args ...any) {
	if f := (finding{kind, fmt.Sprintf(format, args...)}); !slices.Contains(o.found, f) {
		o.found = append(o.found, f)
	}
}

func (o *observer) recordCommit() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.service.commits = append(o.service.commits, time.Now())
}

func (o *observer) recordError(c client, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.errors = append(o.errors, clientError{at: time.Now(), client: c, err: err})
}

// expectSwitchover allows one switchover from now on. It may restart the master, and end the sessions of the proxy.
func (o *observer) expectSwitchover() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.requestedAt = time.Now()
}

func (o *observer) isSwitchoverRequested() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !o.requestedAt.IsZero()
}

// recordEndOfClients says that no more commits are to be expected.
func (o *observer) recordEndOfClients() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.service.clientsEndedAt = time.Now()
}

// findings returns what has been found so far. Crashes are found only by stop.
func (o *observer) findings() []finding {
	o.mu.Lock()
	defer o.mu.Unlock()

	found := slices.Concat(o.found, o.service.findings())
	reported := map[string]bool{}
	for _, e := range o.errors {
		usesProxy := e.client.endpoint == masterPort || e.client.endpoint == readPort
		isDisconnectedOnRequest := o.fenced && usesProxy && e.at.After(o.requestedAt)
		who := fmt.Sprintf("%s at %s", e.client.name, e.client.endpoint)
		if !isDisconnectedOnRequest && !reported[who] {
			reported[who] = true
			found = append(found, finding{sessionEnded, fmt.Sprintf("%s %s: %v", clock(e.at), who, e.err)})
		}
	}
	return found
}

// hasFound reports whether there is a finding of one of the kinds.
func (o *observer) hasFound(kinds ...findingKind) bool {
	return slices.ContainsFunc(o.findings(), func(f finding) bool { return slices.Contains(kinds, f.kind) })
}

// summary describes the service, for the test's log.
func (o *observer) summary() string {
	o.mu.Lock()
	defer o.mu.Unlock()

	var reported []string
	for _, r := range o.service.reports {
		if r.Outage != "" {
			reported = append(reported, "outage:"+string(r.Outage))
		}
		for _, p := range r.Problems {
			reported = append(reported, string(p.Code))
		}
	}
	slices.Sort(reported)
	return fmt.Sprintf("%s to %s: %d commits, at most %s apart; %d changes of the list; status reported: %s",
		clock(o.began), clock(time.Now()), len(o.service.commits),
		o.service.longestGap(o.began, o.service.lastCommitBefore(time.Now())).Round(100*time.Millisecond),
		o.unlistings, strings.Join(slices.Compact(reported), " "))
}

func clock(t time.Time) string { return t.UTC().Format("15:04:05.0") }
