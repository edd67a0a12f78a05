// Package environment tests what the data needs of a keeper's machine: libraries, locales and time zones. The result
// is a cluster.Environment, from which others conclude whether a standby could serve what the master serves.
//
// Start with Checker.Run, which decides when to check. pass.go has one check.
package environment

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	interval = time.Minute
	// retryInterval applies while something fails, so that a repair shows soon.
	retryInterval = 5 * time.Second
	// pauseFactor is how many times longer than a check the pause after it is at least. A check connects to every
	// database.
	pauseFactor = 100
	// quickCheck is for how long databases are opened while a switchover or the read-only port waits for the result.
	quickCheck = 500 * time.Millisecond
	// repairDelay is for how long a subject that has failed on the master doesn't count as working there. A repair of all
	// machines may reach the master first, and would make the standbys unsound for a moment.
	repairDelay = 3 * retryInterval
)

// Client is the part of client.Client that a Checker uses.
type Client interface {
	CheckServer(ctx context.Context) (postgresql.ServerCheck, error)
	CheckDatabase(ctx context.Context, name string, asClient bool) (postgresql.DatabaseCheck, error)
}

// Options configures a Checker.
type Options struct {
	Transitions *log.Transitions
	Snapshots   snapshot.Source
	Client      Client
	// Changed is notified when there is a new result.
	Changed mono.Signal
}

// Checker makes the checks. Its other methods may be called concurrently with Run.
type Checker struct {
	opts   Options
	wake   mono.Signal
	latest snapshot.Latest[cluster.EnvironmentReport]

	// checked is the situation of the last check.
	checked situation
	// completePID is the postmaster of which a check has opened all databases.
	completePID int
	// allDueAt is when all databases are opened again. retryAt, unless zero, is when those with a failure are.
	allDueAt, retryAt mono.Time
	// failedAt is when each subject has last failed, within repairDelay.
	failedAt map[cluster.Subject]mono.Time
}

// situation has what calls for a new check when it changes.
type situation struct {
	pid        int
	loginFails bool
	parameters string
	asked      string
	// collations are all members' versions, if this is the master. A standby may have seen a library come into use.
	collations string
}

// New returns a Checker that is not running yet.
func New(o Options) *Checker {
	return &Checker{opts: o, wake: mono.NewSignal(), failedAt: map[cluster.Subject]mono.Time{}}
}

// Latest returns the result of the last check. It must not be modified.
func (c *Checker) Latest() *cluster.EnvironmentReport { return new(c.latest.Get()) }

// Wake must be called after each sample, and when an operation has been submitted.
func (c *Checker) Wake() { c.wake.Notify() }

// OnUpdate must be called after each update of the view.
func (c *Checker) OnUpdate(clusterview.Update) { c.wake.Notify() }

// Run checks until ctx ends: after each start of the instance, for each cluster.ConnectionRequest, when the parameters
// or the standbys' failures change, and periodically.
func (c *Checker) Run(ctx context.Context) {
	for c.wake.Wait(ctx, time.Second, nil) {
		s, now := c.opts.Snapshots.Load(), c.opts.Transitions.Clock()
		db, sample, request := s.Cluster.DB(), s.Sample(), c.newRequest(s)
		if db == nil || sample == nil || sample.LoginsBlocked {
			c.publish(nil, request)
			continue
		}

		// A standby may fail because of a new parameter that the master has yet to get.
		appliesSpec := s.MasterDB() != nil && s.Instance.Generation != db.Generation
		switch current := situationOf(s); {
		case request != "" && (current.pid == c.completePID || isUrgent(s)):
			c.check(ctx, s, request, quickly)
		case appliesSpec && current.pid == c.checked.pid:
		case request != "", current != c.checked, now >= c.allDueAt && !s.Cluster.PositionsMatter():
			c.checked = current
			c.check(ctx, s, request, all)
		case !c.retryAt.IsZero() && now >= c.retryAt:
			c.check(ctx, s, "", failing)
		}
	}
}

// isUrgent reports whether a switchover can't wait for the first check of all databases.
func isUrgent(s snapshot.Snapshot) bool {
	sw := s.Cluster.Switchover
	return sw != nil && (sw.Automatic || s.Cluster.Requests.Operations[cluster.OpSwitchover].Args.Stopping)
}

// yields reports whether the check of another request than the given one must begin at once.
func (c *Checker) yields(request string) bool {
	s := c.opts.Snapshots.Load()
	next := c.newRequest(s)
	return next != "" && next != request && (s.Instance.PID == c.completePID || isUrgent(s))
}

// newRequest returns the ID of a request that concerns this keeper and has no answer yet, or "".
func (c *Checker) newRequest(s snapshot.Snapshot) string {
	db := s.Cluster.DB()
	request := cluster.ConnectionRequestOf(s.Cluster.Switchover, s.Cluster.Requests.Operations[cluster.OpTestConnections])
	isAddressed := db != nil && s.MasterDB() == nil && (request.Target == "" || request.Target == db.UID)
	if !isAddressed || request.ID == c.latest.Get().Request {
		return ""
	}
	return request.ID
}

// situationOf needs a sample.
func situationOf(s snapshot.Snapshot) situation {
	inEffect := s.Sample().FileParameters
	collations := map[string]bool{}
	if s.MasterDB() != nil {
		for _, db := range s.Cluster.Data.DBs {
			for library, version := range db.Status.Environment.Collations {
				collations[library+version] = true
			}
		}
	}
	return situation{
		pid:        s.Instance.PID,
		loginFails: s.Login().Failure == cluster.LoginFails,
		parameters: fmt.Sprint(parameterFindings(s),
			inEffect["session_preload_libraries"], inEffect["local_preload_libraries"], inEffect["dynamic_library_path"]),
		asked:      fmt.Sprint(askedSubjects(s)),
		collations: fmt.Sprint(collations),
	}
}

// askedSubjects returns what fails on the standbys if this is the master's keeper. For a standby it returns the
// extensions that the master lacks, which may have no files on any machine.
func askedSubjects(s snapshot.Snapshot) (subjects []cluster.Subject) {
	own, master := s.Cluster.DB(), s.Cluster.Data.Master()
	for _, uid := range cluster.SortedKeys(s.Cluster.Data.DBs) {
		db := s.Cluster.Data.DBs[uid]
		for _, failure := range db.Status.Environment.Failures() {
			isAsked := own == master || (db == master && failure.Kind == cluster.SubjectExtension)
			if db != own && isAsked && !slices.Contains(subjects, failure.Subject) {
				subjects = append(subjects, failure.Subject)
			}
		}
	}
	return subjects
}

// check makes one check, publishes its result, and schedules the next.
func (c *Checker) check(ctx context.Context, s snapshot.Snapshot, request string, scope scope) {
	clock, began := c.opts.Transitions.Clock, c.opts.Transitions.Clock()
	p := c.newPass(s)
	server, err := c.opts.Client.CheckServer(ctx)
	if err != nil {
		c.opts.Transitions.Logger.Debug("cannot check the environment", zap.Error(err))
		c.allDueAt, c.retryAt = clock().Add(retryInterval), 0
		c.publish(nil, request)
		return
	}
	p.addServer(server)

	if scope == quickly {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, quickCheck)
		defer cancel()
	}
	for _, name := range p.databases(scope) {
		if c.latest.Get().Checked == nil && clock.Since(began) > quickCheck {
			c.publish(new(p.result(nil)), "")
		}
		if c.yields(request) {
			c.allDueAt = 0 // this check is repeated after that for the request
			return
		}
		if ctx.Err() != nil {
			break
		}

		database, err := c.opts.Client.CheckDatabase(ctx, name, p.loginsWork())
		if err != nil {
			c.opts.Transitions.Logger.Debug("cannot check a database", zap.Error(err))
			continue
		}
		p.addDatabase(name, database)
	}

	c.delayRepairs(p)
	c.publish(new(p.result(p.asked)), request)

	took := clock.Since(began)
	if scope == all {
		c.completePID = s.Instance.PID
		c.allDueAt = began.Add(max(interval, pauseFactor*took))
	}
	c.retryAt = 0
	if len(c.failedAt) > 0 {
		c.retryAt = clock().Add(max(retryInterval, took))
	}
}

// delayRepairs records the failures of the pass, and withdraws its proof for the subjects that have failed within
// repairDelay.
func (c *Checker) delayRepairs(p *pass) {
	now := c.opts.Transitions.Clock()
	for subject, failedAt := range c.failedAt {
		if now.Sub(failedAt) >= repairDelay {
			delete(c.failedAt, subject)
		} else if p.findings[subject].Works {
			p.findings[subject] = cluster.Finding{Subject: subject}
		}
	}
	for _, failure := range p.result(p.asked).Failures() {
		c.failedAt[failure.Subject] = now
	}
}

// publish replaces the environment unless it is nil, and the answered request unless that is "".
func (c *Checker) publish(environment *cluster.Environment, request string) {
	if environment == nil && request == "" {
		return
	}
	report := c.latest.Get()
	if environment != nil {
		report.Checked = environment
	}
	if request != "" {
		report.Request = request
	}
	c.latest.Set(report)
	c.opts.Changed.Notify()
}
