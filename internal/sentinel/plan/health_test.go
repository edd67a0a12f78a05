package plan

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func TestWhichKeepersTakePart(t *testing.T) {
	fail, sleep := newStage(false).settings.FailInterval.Duration, newStage(false).settings.SleepInterval.Duration
	at := func(after time.Duration) func(*stage) { return func(s *stage) { s.Now = cutAt + after } }
	noWrites := func(s *stage) { s.mem.written, s.mem.lastWrite = true, cutAt }
	sick := func(s *stage) { s.cd.Keepers["ka"].Status.Healthy = false }
	well := func(s *stage) bool {
		s.recordKeepers()
		return s.cd.Keepers["ka"] != nil && s.cd.Keepers["ka"].Status.Healthy
	}
	unheard := func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.proven = false }) }
	ask(t, []question{
		{name: "a new one is registered", ready: func(s *stage) { delete(s.cd.Keepers, "ka") }, ask: well, want: true, turns: []turn{
			{"not one that may be a corpse", unheard},
			{"not one that said farewell", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.info.Stopping = true }) }},
			{"not one that has missed a report", at(readGap(sleep) + 1)},
		}, same: []turn{{"until the last moment", at(readGap(sleep))}}},
		{name: "one that reports is healthy", ask: well, want: true, turns: []turn{
			{"not when it is silent for failInterval", at(fail + 1)},
			{"nor when its death was confirmed", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.dead = true }) }},
		}, same: []turn{
			{"until the last moment", at(fail)},
			{"again", sick},
			{"again, by a report that has just not lost its worth", func(s *stage) { sick(s); at(fail)(s); noWrites(s) }},
			{"while nobody can report", func(s *stage) { at(fail + 1)(s); noWrites(s) }},
			{"of 0.17, for a sleepInterval longer", func(s *stage) { s.keeper(s.a, old017); s.Now = cutAt + fail + sleep }},
			{"where failInterval is shorter than two reports and a store call", func(s *stage) {
				s.settings.FailInterval.Duration = time.Second
				s.Now = cutAt + 2*sleep + s.StoreTimeout
			}},
			{"as recorded, as long as nothing new was seen", unheard},
		}},
		{name: "one that was sick stays so", ready: sick, ask: func(s *stage) bool { unheard(s); return well(s) }, want: false, same: []turn{
			{"while nobody can report", func(s *stage) { at(fail + 1)(s); noWrites(s) }},
		}},
		{name: "what it says of itself is taken over", ready: func(s *stage) {
			s.keeper(s.a, func(k *keeperSight) { k.info.BootUUID, k.info.CanBeMaster = "new", new(bool) })
		}, ask: func(s *stage) bool {
			s.recordKeepers()
			return s.cd.Keepers["ka"].Status.BootUUID == "new" && s.cd.Keepers["ka"].Status.CanBeMaster != nil
		}, want: true, turns: []turn{{"not what was there at the first look", unheard}}},
		{name: "how it ended is told", ready: func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.dead = true }) }, ask: func(s *stage) bool {
			s.recordKeepers()
			return s.cd.Keepers["ka"].Status.Ended == cluster.Died
		}, want: true, turns: []turn{
			{"it was stopped in order", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.dead, k.info.Stopping = false, true }) }},
			{"it lives", func(s *stage) {
				s.keeper(s.a, func(k *keeperSight) { k.dead = false })
				s.cd.Keepers["ka"].Status.Ended = cluster.Died
			}},
		}, same: []turn{{"as recorded, as long as nothing new was seen", func(s *stage) {
			s.keeper(s.a, func(k *keeperSight) { k.dead, k.proven = false, false })
			s.cd.Keepers["ka"].Status.Ended = cluster.Died
		}}}},
		{name: "one that was stopped in order is told", ready: func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.info.Stopping = true }) }, ask: func(s *stage) bool {
			s.recordKeepers()
			return s.cd.Keepers["ka"].Status.Ended == cluster.Stopped
		}, want: true},
		{name: "when it was last healthy moves with its reports", ready: func(s *stage) {
			s.Wall = time.Unix(1000, 0)
			s.cd.Keepers["ka"].Status.LastHealthyTime = time.Unix(1, 0)
		}, ask: func(s *stage) bool {
			s.recordKeepers()
			return s.cd.Keepers["ka"].Status.LastHealthyTime.Equal(s.Wall)
		}, want: true, turns: []turn{
			{"not without any", unheard},
			{"not when it is silent for too long", at(fail + 1)},
		}, same: []turn{{"from when it is first seen", func(s *stage) { unheard(s); s.cd.Keepers["ka"].Status.LastHealthyTime = time.Time{} }}}},
	})
}

func TestWhichDBsAreHealthy(t *testing.T) {
	fail := newStage(false).settings.FailInterval.Duration
	well := func(of func(*stage) *cluster.DB) func(*stage) bool {
		return func(s *stage) bool { s.recordDB(of(s)); return of(s).Status.Healthy }
	}
	a, m := func(s *stage) *cluster.DB { return s.a }, func(s *stage) *cluster.DB { return s.m }
	failing := func(of func(*stage) *cluster.DB, after time.Duration) func(*stage) {
		return func(s *stage) {
			s.says(of(s)).Healthy = false
			s.sight(of(s), func(d *dbSight) { d.failing, d.failingSince = true, cutAt })
			s.Now = cutAt + after
		}
	}
	recordedSick := func(s *stage) { s.a.Status.Healthy = false }
	ask(t, []question{
		{name: "one reported in health", ask: well(a), want: true, turns: []turn{
			{"of a silent keeper", func(s *stage) { s.cd.Keepers["ka"].Status.Healthy = false }},
			{"of a keeper that an operator failed", func(s *stage) { s.forced["ka"] = true }},
			{"that fails for too long", failing(a, fail+1)},
			{"whose death was confirmed", func(s *stage) { s.mem.deathProbe = deathProbe{db: "a", began: cutAt, dead: true} }},
		}, same: []turn{
			{"that fails for a while", failing(a, fail)},
			{"that fails while nobody can report", func(s *stage) { failing(a, fail+1)(s); s.mem.written, s.mem.lastWrite = true, cutAt }},
			{"again", recordedSick},
		}},
		{name: "one that was sick, and fails", ready: func(s *stage) { recordedSick(s); failing(a, 1)(s) }, ask: well(a), want: false, turns: []turn{
			{"for it has not begun yet", func(s *stage) {
				s.a.Status.CurrentGeneration = 0
				s.keeper(s.a, silent)
				s.sight(s.a, func(d *dbSight) { d.last = nil })
			}},
			{"whose keeper has shown that it is not dead", func(s *stage) { s.sight(s.a, func(d *dbSight) { d.deathRefuted = true }) }},
		}},
		{name: "one that was sick, and is unheard of", ready: recordedSick, ask: func(s *stage) bool {
			s.keeper(s.a, func(k *keeperSight) { k.proven = false })
			return well(a)(s)
		}, want: false},
		{name: "a master that does not start", ready: func(s *stage) { failing(m, 1)(s); s.says(s.m).StartFailures = cluster.MaxStartFailures }, ask: well(m), want: false, turns: []turn{
			{"once", func(s *stage) { s.says(s.m).StartFailures = cluster.MaxStartFailures - 1 }},
			{"by an old report", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.proven = false }) }},
			{"by a report of another db", func(s *stage) { s.says(s.m).UID = "other" }},
			{"that is none any more", func(s *stage) { s.cd.Cluster.Status.Master = "a" }},
		}},
		{name: "the old master of a switchover that was given up has longer", ready: func(s *stage) {
			s.settings.FailInterval.Duration = time.Second
			s.Switchover = &cluster.Switchover{Master: "m", Phase: cluster.RollingBack}
			failing(m, returnLimit)(s)
		}, ask: well(m), want: true, turns: []turn{
			{"not for ever", failing(m, returnLimit+1)},
			{"not without a switchover", func(s *stage) { s.Switchover = nil }},
			{"not another master", func(s *stage) { s.Switchover.Master = "a" }},
			{"not before that is given up", func(s *stage) { s.Switchover.Phase = cluster.Preparing }},
		}},
	})
}

func TestHowLongADBMayTakeForItsGeneration(t *testing.T) {
	late := func(mode cluster.InitMode, generation int64, limit func(cluster.Settings) cluster.Duration) func(*stage) {
		return func(s *stage) {
			s.settings.SyncTimeout.Duration = time.Hour
			s.a.Spec.InitMode, s.a.Generation, s.a.Status.CurrentGeneration = mode, generation, generation-1
			s.sight(s.a, func(d *dbSight) { d.unappliedSince = cutAt })
			s.Now = cutAt + limit(s.settings).Duration + 1
		}
	}
	failed := func(s *stage) bool { return s.convergenceFailed(s.a) }
	inTime := []turn{{"but at the last moment", func(s *stage) { s.Now-- }}, {"but applied", func(s *stage) { s.a.Status.CurrentGeneration = s.a.Generation }}}
	change := func(s cluster.Settings) cluster.Duration { return s.ConvergenceTimeout }
	forever := func(cluster.Settings) cluster.Duration { return cluster.Duration{Duration: 1000 * time.Hour} }
	ask(t, []question{
		{name: "a change", ready: late(cluster.InitNone, 2, change), ask: failed, want: true, turns: inTime},
		{name: "a change of one that was just made", ready: late(cluster.InitNew, 2, change), ask: failed, want: true, turns: inTime},
		{name: "a change of one that was just copied", ready: late(cluster.InitResync, 2, change), ask: failed, want: true, turns: inTime},
		{name: "a new database", ready: late(cluster.InitNew, 1, func(s cluster.Settings) cluster.Duration { return s.InitTimeout }), ask: failed, want: true, turns: inTime},
		{name: "a copy", ready: late(cluster.InitResync, 1, func(s cluster.Settings) cluster.Duration { return s.SyncTimeout }), ask: failed, want: true, turns: inTime},
		{name: "a copy where no limit is set", ready: func(s *stage) { late(cluster.InitResync, 1, forever)(s); s.settings.SyncTimeout.Duration = 0 }, ask: failed, want: false},
		{name: "a restore, which takes its time", ready: late(cluster.InitPITR, 1, forever), ask: failed, want: false},
		{name: "data that is adopted", ready: late(cluster.InitExisting, 1, forever), ask: failed, want: false},
	})
}

func TestAReportOfALaterGenerationProvesNobodyInSync(t *testing.T) {
	take := func(s *stage) { s.recordReport(s.m, s.says(s.m)) }
	later := func(s *stage) { s.says(s.m).Generation = 3 }
	ask(t, []question{
		{name: "who was known in sync stays so", sync: true, ask: func(s *stage) bool {
			take(s)
			return slices.Equal(s.m.Status.SynchronousStandbys, []string{"a", "b"}) && s.m.Generation == 2
		}, want: true, turns: []turn{
			{"not by a store of another time", later},
			{"not when another client has its name", func(s *stage) { s.says(s.m).UnverifiedStandbys = []string{"a"} }},
		}, same: []turn{{"when that is somebody else's", func(s *stage) { s.says(s.m).UnverifiedStandbys = []string{"other"} }}}},
		{name: "the next generation is one that nobody has seen", ready: later, ask: func(s *stage) bool {
			take(s)
			return s.m.Generation == 4 && s.m.Status.SynchronousStandbys == nil
		}, want: true},
	})
}

func TestAFailedKeeperIsReplacedOnce(t *testing.T) {
	marked := func(s *stage) { s.forced["km"], s.cd.Keepers["km"].Status.ForceFail = true, true }
	ask(t, []question{
		{name: "the mark stays while its master is replaced", ready: marked, ask: func(s *stage) bool {
			s.consumeForced(s.m)
			return s.cd.Keepers["km"].Status.ForceFail
		}, want: true, turns: []turn{
			{"not after the election", func(s *stage) { s.cd.Cluster.Status.Master = "a" }},
			{"not where nobody can be elected", func(s *stage) { s.out.WhyNotReplaced = "no other standby" }},
		}, same: []turn{{"whatever else is waited for", func(s *stage) { s.addWaiting(event.DBHealthy, event.Event{}) }}}},
		{name: "that of a standby's keeper goes", ready: func(s *stage) { s.forced["ka"], s.cd.Keepers["ka"].Status.ForceFail = true, true }, ask: func(s *stage) bool {
			s.consumeForced(s.m)
			return s.cd.Keepers["ka"].Status.ForceFail
		}, want: false},
	})
}
