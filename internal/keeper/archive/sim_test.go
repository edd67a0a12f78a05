package archive

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/archive/policy"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// This file simulates doc/protocol.md K18. The passes of the Archiver, its spool and its ledger are real.
// PostgreSQL (model_test.go), the sentinel and the rest of the keeper are models. A seed determines a run.

var (
	seeds    = flag.Uint64("seeds", 40, "number of seeds that TestSimulatedArchiveIsComplete runs")
	onlySeed = flag.Uint64("seed", 0, "run only this seed, and print its events")
)

const (
	clusterUID   = "cluster"
	stepsPerSeed = 500
)

// violation is a broken invariant.
type violation string

const (
	fileLost             violation = "a file of the surviving history was on an intact disk, but isn't archived"
	archivedPastFork     violation = "a file that is not of the surviving history is archived"
	archiveConflict      violation = "the archive has another file of that name"
	archivedDuringChange violation = "a keeper archives while clients are routed to no master"
	archivedConcurrently violation = "two keepers archive a file at the same time"
	ledgerAhead          violation = "the ledger is ahead of the archive"
	gapNotReported       violation = "a gap isn't reported"
	unexpectedError      violation = "a pass has failed without a fault"
)

// bug is an injected bug. It falsifies an input of the Archiver, or changes what the rest of the keeper does.
type bug string

const (
	readyCountsAsArchived bug = "a waiting file counts as archived"
	stoppedIsNotSpooled   bug = "a stopped instance's files aren't spooled"
	spoolErrorIsIgnored   bug = "a resync goes on after spooling has failed"
	runningIsNotSpooled   bug = "a running instance's files aren't spooled"
	forkIsIgnored         bug = "the fork is ignored"
	ambiguityIsIgnored    bug = "a timeline is known by its number"
	claimIsUnconditional  bug = "a claim doesn't depend on the cluster data"
	claimsAreIgnored      bug = "the claims of other keepers are ignored"
	shutdownArchives      bug = "a replaced primary is shut down with its archiver"
	archiveIsNotHeld      bug = "a promoted instance archives before it has clients"
	resyncCountsAsBackup  bug = "any copy of the master ends the report of a gap"
)

// situation is something that the seeds must reach.
type situation string

const (
	switchedOver         situation = "switchover"
	replacedWhileRunning situation = "a primary is replaced while it runs"
	replacedBeforeRoute  situation = "a promoted master is replaced before it has clients"
	masterReturned       situation = "a master returns after its backlog was spooled"
	backlogOfTimelines   situation = "a backlog spans three timelines"
	timelineAmbiguous    situation = "a spooled file's timeline is ambiguous"
	rewound              situation = "rewind"
	copied               situation = "base backup"
	backlogRecycled      situation = "a standby recycles segments while the archive fails"
	backlogMoved         situation = "a backlog is moved into the spool"
	spoolingFailed       situation = "spooling fails"
	staleLedger          situation = "a keeper spools by an outdated ledger"
	staleClusterData     situation = "a keeper's write is refused for outdated cluster data"
	spooledFileArchived  situation = "a spooled file is archived"
	changeDuringCommand  situation = "the route changes during a keeper's archive_command"
	crashBeforeRecording situation = "a keeper crashes between archiving and recording"
	gapReported          situation = "a gap is reported"
	noGapReported        situation = "no gap is reported"
)

func TestSimulatedArchiveIsComplete(t *testing.T) {
	if *onlySeed != 0 {
		s := simulate(t, *onlySeed, "")
		t.Log(strings.Join(s.events, "\n"))
		if s.violation != "" {
			t.Errorf("%s: %s", s.violation, s.detail)
		}
		return
	}

	reached := map[situation]int{}
	for seed := uint64(1); seed <= *seeds; seed++ {
		s := simulate(t, seed, "")
		if s.violation != "" {
			t.Errorf("-seed %d: %s: %s", seed, s.violation, s.detail)
		}
		for situation := range s.reached {
			reached[situation]++
		}
	}
	for _, want := range []situation{
		switchedOver, replacedWhileRunning, replacedBeforeRoute, masterReturned, backlogOfTimelines,
		timelineAmbiguous, rewound, copied, backlogRecycled, backlogMoved, spoolingFailed, staleLedger,
		staleClusterData, spooledFileArchived, changeDuringCommand, crashBeforeRecording, gapReported, noGapReported,
	} {
		t.Logf("%d seeds: %s", reached[want], want)
		if reached[want] == 0 {
			t.Errorf("no seed has reached the situation %q", want)
		}
	}
}

func TestSimulationCatchesInjectedBugs(t *testing.T) {
	const maxSeeds = 300
	for bug, want := range map[bug]violation{
		readyCountsAsArchived: ledgerAhead,
		stoppedIsNotSpooled:   fileLost,
		spoolErrorIsIgnored:   fileLost,
		runningIsNotSpooled:   fileLost,
		forkIsIgnored:         archivedPastFork,
		ambiguityIsIgnored:    archivedPastFork,
		claimIsUnconditional:  archivedDuringChange,
		claimsAreIgnored:      archivedConcurrently,
		shutdownArchives:      archivedPastFork,
		archiveIsNotHeld:      archiveConflict,
		resyncCountsAsBackup:  gapNotReported,
	} {
		t.Run(string(bug), func(t *testing.T) {
			for seed := uint64(1); seed <= maxSeeds; seed++ {
				if s := simulate(t, seed, bug); s.violation == want && simulate(t, seed, "").violation == "" {
					t.Logf("seed %d: %s: %s", seed, s.violation, s.detail)
					return
				}
			}
			t.Errorf("none of %d seeds shows that %s", maxSeeds, want)
		})
	}
}

// simulation is a cluster of three members and its archive.
type simulation struct {
	t        *testing.T
	rng      *rand.Rand
	bug      bug
	dir      string
	store    *store.Client
	now      time.Duration
	noFaults bool

	members        []*member
	master, routed *member   // nil: none
	served         *timeline // of the last master that had clients
	dbs            int       // how many were created
	creators       map[uint64]int
	data           *cluster.ClusterData
	revision       int64

	archive     map[string]string // content by name
	archiveDown bool

	events    []string
	reached   map[situation]int
	violation violation // the first
	detail    string
}

// member is a host with a keeper and its instance.
type member struct {
	instance
	sim      *simulation
	uid      string
	dataDir  string
	up       bool
	diskFull bool
	local    state.State
	upstream *member
	released bool // its archive_command is set

	data     *cluster.ClusterData // as last read
	revision int64

	archiver  *Archiver
	recorder  *recorder
	drainer   *drainer
	stopDrain context.CancelFunc // nil unless the drainer is in a pass
	archiving string             // the file for which the keeper runs archive_command
}

// simulate runs random steps, then lets the cluster recover, and checks the archive.
func simulate(t *testing.T, seed uint64, bug bug) *simulation {
	dir, err := os.MkdirTemp("/dev/shm", "stolon-archive-") // the spool syncs each change
	if err != nil {
		dir = t.TempDir()
	}
	defer func() { _ = os.RemoveAll(dir) }()
	s := &simulation{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), bug: bug, dir: dir,
		store:    store.NewClient(memory.New().Client("keepers", nil), "stolon/cluster", "c"),
		creators: map[uint64]int{}, archive: map[string]string{}, reached: map[situation]int{},
	}
	defer s.store.Close()

	for i := range 3 {
		m := &member{sim: s, uid: fmt.Sprint("keeper", i)}
		s.members = append(s.members, m)
		m.replaceDisk()
	}
	s.master = s.members[0]
	s.master.newDB()
	s.master.primary = true
	s.master.timeline = &timeline{number: 1, creator: s.master.db(), fork: firstLSN}
	s.master.position = firstLSN
	s.settle(3)
	clear(s.reached)

	for s.now < stepsPerSeed*time.Second && s.violation == "" {
		s.step()
	}
	s.settle(8)
	s.checkArchive()
	return s
}

func (s *simulation) chance(percent int) bool { return !s.noFaults && s.rng.IntN(100) < percent }

func (s *simulation) logf(format string, args ...any) {
	s.events = append(s.events, fmt.Sprintf(format, args...))
}

func (s *simulation) violate(v violation, format string, args ...any) {
	if s.violation == "" {
		s.violation = v
		s.detail = fmt.Sprintf(format, args...)
		s.logf("VIOLATION: %s", v)
	}
}

// step lets one part of the cluster act, or injects a fault.
func (s *simulation) step() {
	s.now += time.Second
	m := s.members[s.rng.IntN(len(s.members))]
	switch n := s.rng.IntN(100); {
	case n < 8:
		s.runSentinel()
	case n < 10:
		s.archiveDown = s.chance(60)
		s.logf("archive down: %t", s.archiveDown)
	case n < 12:
		s.switchOver()
	case n < 13:
		s.elect() // as in a partition: the master learns of it later
	case n < 14 && s.master != nil:
		s.master.kill()
	case !m.up:
		m.up = s.chance(15)
	case n < 15:
		m.kill()
	case n < 16:
		m.restartKeeper()
	case n < 34:
		m.converge()
	case n < 62:
		m.advance(wal.LSN(1+s.rng.IntN(12)) * segmentSize / 4)
	case n < 70:
		m.runArchiver()
	case n < 77:
		m.checkpoint()
	case n < 80:
		m.collect()
	case n < 84:
		m.watchLedger()
	case n < 90:
		m.record()
	default:
		m.drain()
	}
}

// settle lets each part act in turn, without faults.
func (s *simulation) settle(rounds int) {
	s.noFaults = true
	s.archiveDown = false
	for _, m := range s.members {
		m.up = true
	}
	s.publish()
	for range rounds {
		s.now += missingTimeout
		s.runSentinel()
		for _, m := range s.members {
			m.converge()
			if !m.primary {
				m.advance(math.MaxInt32)
			}
			for m.runArchiver() {
			}
			m.watchLedger()
			m.collect()
			m.record()
			m.drain()
		}
	}
	s.noFaults = false
}

// publish writes the cluster data. The store needs only its revision.
func (s *simulation) publish() {
	parameters := map[string]string{
		"archive_mode": "on", "archive_command": "archive %p", "wal_keep_size": fmt.Sprint(keepSize, "B"),
	}
	s.data = &cluster.ClusterData{
		Cluster: &cluster.Cluster{UID: clusterUID, Spec: &cluster.Spec{PGParameters: parameters}},
		Keepers: map[string]*cluster.Keeper{}, DBs: map[string]*cluster.DB{}, Proxy: &cluster.Proxy{},
	}
	for _, m := range s.members {
		healthy := m.up && s.bug != claimsAreIgnored
		s.data.Keepers[m.uid] = &cluster.Keeper{Status: cluster.KeeperStatus{Healthy: healthy}}
		if m.timeline != nil {
			status := cluster.DBStatus{
				TimelineID: m.timeline.number, XLogPos: m.position, TimelinesHistory: m.history(),
			}
			s.data.DBs[m.db()] = &cluster.DB{UID: m.db(), Spec: &cluster.DBSpec{KeeperUID: m.uid}, Status: status}
		}
	}
	s.data.Cluster.Status.Master = "lost"
	if s.master != nil {
		s.data.Cluster.Status.Master = s.master.db()
	}
	if s.routed != nil {
		s.data.Proxy.Spec.MasterDBUID = s.routed.db()
	}

	var err error
	s.revision, err = s.store.PutClusterData(s.t.Context(), &cluster.ClusterData{}, s.revision)
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *simulation) runSentinel() {
	unhealthy := func(m *member) bool { return s.data.Keepers[m.uid].Status.Healthy != m.up }
	switch m := s.master; {
	case m == nil || !m.up:
		s.elect()
	case s.routed == nil && m.running && m.primary:
		s.logf("clients are routed to %s", m.db())
		s.routed = m
		s.served = m.timeline
		s.publish()
		if m.timeline.number > 3 && s.archive[wal.HistoryFileName(m.timeline.number-2)] == "" {
			s.reached[backlogOfTimelines]++
		}
	case slices.ContainsFunc(s.members, unhealthy):
		s.publish()
	}
}

// eligible reports whether m has reached the timeline of the last master that had clients.
func (s *simulation) eligible(m *member) bool {
	return m.timeline == s.served || m.timeline.childOf(s.served) != nil
}

// elect replaces the master by any candidate, however far that lags.
func (s *simulation) elect() {
	old := s.master
	candidates := slices.DeleteFunc(slices.Clone(s.members), func(m *member) bool {
		return m == old || !m.up || !s.eligible(m)
	})
	if len(candidates) == 0 {
		return
	}
	if old != nil && old.primary && old.timeline != s.served {
		s.reached[replacedBeforeRoute]++
	}
	s.routed = nil
	s.master = candidates[s.rng.IntN(len(candidates))]
	s.logf("%s of %s is elected", s.master.db(), s.master.uid)
	s.publish()
}

func (s *simulation) switchOver() {
	old := s.routed
	if old == nil || !old.running {
		return
	}
	s.logf("switchover")
	old.shutDown()
	for _, m := range s.members {
		if m.running && m.upstream == old && m.canFollow(&old.instance) {
			m.stream(&old.instance, old.position)
			s.reached[switchedOver]++
		}
	}
	s.elect()
}

// addToArchive is an archive_command as doc/operations/pitr.md requires it.
func (s *simulation) addToArchive(name, content string) bool {
	if s.archiveDown {
		return false
	}
	if stored, ok := s.archive[name]; ok && stored != content {
		s.violate(archiveConflict, "%s of %s, and of %s", name, stored, content)
		return false
	}
	s.logf("%s of %s is archived", name, content)
	s.archive[name] = content
	return true
}

// checkSurvives checks a file that is about to be archived.
func (s *simulation) checkSurvives(name, content string) {
	m := s.routed
	if m != nil && parseFile(name).Kind != wal.Partial && m.timeline.files(m.position)[name] != content {
		s.violate(archivedPastFork, "%s of %s, under %s with %v", name, content, m.db(), m.timeline.history())
	}
}

// ledger returns the ledger in the store.
func (s *simulation) ledger() (l policy.Ledger, revision int64) {
	stored, err := newStoredLedger(s.store, time.Minute).read(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return ledgerOf(stored, clusterUID), stored.Revision
}

func (s *simulation) checkLedger() {
	l, _ := s.ledger()
	var names []string
	for _, r := range l.Segments {
		for lsn := max(r.From, firstLSN); lsn < r.To; lsn += segmentSize {
			names = append(names, wal.SegmentName(r.Timeline, lsn, segmentSize))
		}
	}
	for _, number := range l.Histories {
		names = append(names, wal.HistoryFileName(number))
	}
	for _, name := range names {
		if s.archive[name] == "" {
			s.violate(ledgerAhead, "%s", name)
		}
	}
}

// checkArchive checks the archive of the recovered cluster.
func (s *simulation) checkArchive() {
	if s.routed == nil {
		s.t.Fatalf("the simulated cluster has not recovered:\n%s", strings.Join(s.events, "\n"))
	}
	missing := 0
	needed := s.routed.timeline.files(s.routed.position)
	for _, name := range slices.Sorted(maps.Keys(needed)) {
		if s.archive[name] == needed[name] {
			continue
		}
		missing++
		for _, m := range s.members {
			if m.had[[2]string{name, needed[name]}] && !m.holdsAsAmbiguous(name) {
				s.violate(fileLost, "%s had %s of %s", m.uid, name, needed[name])
			}
		}
	}

	// The report may include files that a lost master has archived, but not recorded.
	switch status := s.routed.archiver.Status(); {
	case status.Missing < missing || (missing > 0 && !status.Stalled):
		s.violate(gapNotReported, "%d files are missing, and the status is %+v", missing, status)
	case missing > 0:
		s.reached[gapReported]++
	case status.Missing == 0:
		s.reached[noGapReported]++
	}
}

// holdsAsAmbiguous reports whether the file is in the spool, and K18 forbids archiving it.
func (m *member) holdsAsAmbiguous(name string) bool {
	l, _ := m.sim.ledger()
	return slices.ContainsFunc(m.spooled(), func(f policy.Spooled) bool {
		return f.Name == name && m.sim.creators[f.Timeline] > 1 && !slices.Contains(l.Masters, f.Source)
	})
}

func (m *member) spooled() []policy.Spooled {
	spooled, err := spoolOf(m.dataDir, clusterUID).list()
	m.check(err)
	return spooled
}

func (m *member) isRunningPrimary() bool { return m.running && m.primary }

func (m *member) db() string { return m.local.DB.UID }

func (m *member) newDB() {
	m.sim.dbs++
	m.local = state.State{Origin: state.Origin{ClusterUID: clusterUID}}
	m.local.DB.UID = fmt.Sprint("db", m.sim.dbs)
}

func (m *member) history() []cluster.TimelineHistory {
	var history []cluster.TimelineHistory
	for _, h := range m.timeline.history() {
		if m.sim.bug == forkIsIgnored {
			h.SwitchPoint = math.MaxInt32
		}
		history = append(history, cluster.TimelineHistory{TimelineID: h.Timeline, SwitchPoint: h.SwitchPoint})
	}
	return history
}

func (m *member) state() State {
	st := State{Data: m.data, Revision: m.revision, Local: m.local, Running: m.running}
	if m.sim.bug == claimIsUnconditional {
		st.Revision = m.sim.revision
	}
	if m.running {
		st.Sample = &postgresql.Sample{
			Primary: m.primary, TimelineID: m.timeline.number, History: m.history(),
			Position: m.position, Replayed: m.position, ArchiveMode: "on",
		}
	}
	return st
}

// restartKeeper discards all that the keeper has in memory, except for the cluster data.
func (m *member) restartKeeper() {
	s := m.sim
	if m.stopDrain != nil {
		m.stopDrain()
	}
	m.archiving = ""
	m.archiver = New(Options{
		Transitions: log.NewTransitions(zap.NewNop(), func() mono.Time { return mono.Time(s.now) }),
		KeeperUID:   m.uid, DataDir: m.dataDir, WAL: m, Store: s.store, StoreTimeout: time.Minute,
		State: m.state, Changed: mono.NewSignal(),
		Ambiguous: func(_ context.Context, _ string, number uint64) (bool, error) {
			if s.creators[number] < 2 || s.bug == ambiguityIsIgnored {
				return false, nil
			}
			s.reached[timelineAmbiguous]++
			return true, nil
		},
	})
	m.recorder = &recorder{Archiver: m.archiver}
	m.drainer = &drainer{Archiver: m.archiver}
}

func (m *member) replaceDisk() {
	m.instance = instance{files: map[string]walFile{}, had: map[[2]string]bool{}}
	m.local = state.State{}
	var err error
	if m.dataDir, err = os.MkdirTemp(m.sim.dir, m.uid); err != nil {
		m.sim.t.Fatal(err)
	}
	m.restartKeeper()
}

// kill stops the host. It may lose its disk, if another member can be elected.
func (m *member) kill() {
	s := m.sim
	s.logf("%s is killed", m.uid)
	m.up = false
	m.running = false
	m.restartKeeper()

	replaceable := slices.ContainsFunc(s.members, func(other *member) bool { return other != m && s.eligible(other) })
	if replaceable && s.chance(20) {
		s.logf("%s loses its disk", m.uid)
		m.replaceDisk()
		if s.master == m {
			s.master = nil
			s.routed = nil
		}
		s.publish()
	}
}

// converge reads the cluster data, and takes the keeper's next steps.
func (m *member) converge() {
	s := m.sim
	m.data = s.data
	m.revision = s.revision
	if m == s.master {
		m.convergeAsMaster()
		return
	}

	if m.running && m.primary {
		s.logf("%s is shut down", m.db())
		s.reached[replacedWhileRunning]++
		m.shutDown()
		for f, ok := m.nextReady(); ok && s.bug == shutdownArchives; f, ok = m.nextReady() {
			s.checkSurvives(f.Name, f.content)
			m.setStatus(f.Name, wal.Done)
		}
	}

	master := s.master
	available := master != nil && master.running && master.primary
	resync := available && !m.canFollow(&master.instance)
	m.running = m.running && !resync
	if (!m.running && !m.preserve(resync)) || !available {
		return
	}
	if resync {
		rewind := m.timeline != nil && s.chance(50)
		s.logf("%s is resynced, rewind: %t", m.uid, rewind)
		s.reached[map[bool]situation{true: rewound, false: copied}[rewind]]++
		m.resync(&master.instance, rewind)
	}
	if resync || m.primary {
		m.newDB()
		s.publish()
	}
	if !m.running || m.local.Followed.DB != master.db() {
		s.logf("%s of %s follows %s from %s", m.db(), m.uid, master.db(), m.timeline.segment(m.position))
	}
	m.primary = false
	m.running = true
	m.upstream = master
	m.local.Followed = state.Followed{DB: master.db(), Standby: true}
}

// preserve reports whether the keeper may go on to change the stopped instance.
func (m *member) preserve(resync bool) bool {
	s := m.sim
	if s.bug == stoppedIsNotSpooled {
		return true
	}
	m.diskFull = s.chance(15)
	err := m.archiver.Preserve(s.t.Context(), resync)
	m.diskFull = false
	m.check(err)
	return err == nil || s.bug == spoolErrorIsIgnored
}

func (m *member) convergeAsMaster() {
	s := m.sim
	if !m.running {
		m.running = true
		m.released = false
		if m.primary && slices.ContainsFunc(m.spooled(), func(f policy.Spooled) bool { return f.Source == m.db() }) {
			s.reached[masterReturned]++
		}
	}
	if m.primary {
		m.released = m.released || s.routed == m
		return
	}

	m.promote(m.db())
	s.logf("%s creates timeline %d at %s", m.db(), m.timeline.number, m.timeline.segment(m.timeline.fork))
	s.creators[m.timeline.number]++
	m.local.Promotion.DB = m.db()
	m.local.Followed.Standby = false
	m.released = false
	if s.chance(25) {
		m.runArchiver()
		m.kill()
	}
}

// advance lets a primary write, or a standby receive, up to so many bytes.
func (m *member) advance(bytes wal.LSN) {
	switch source := m.upstream; {
	case !m.running:
	case m.primary:
		m.extend(m.position + bytes)
	case source.isRunningPrimary() && source.db() == m.local.Followed.DB && m.canFollow(&source.instance):
		m.stream(&source.instance, m.position+3*bytes)
	}
}

// runArchiver lets PostgreSQL's archiver take one file, and reports whether it has archived one.
func (m *member) runArchiver() bool {
	s := m.sim
	held := !m.released && s.bug != archiveIsNotHeld
	f, ok := m.nextReady()
	if !ok || !m.isRunningPrimary() || held {
		return false
	}
	if m == s.routed { // a replaced master archives until its keeper learns of that (doc/internals/safety.md)
		s.checkSurvives(f.Name, f.content)
	}
	if !s.addToArchive(f.Name, f.content) {
		return false
	}
	m.setStatus(f.Name, wal.Done)
	return true
}

// checkpoint recycles segments. The guarantee assumes that the keeper has had a pass before (doc/internals/safety.md).
func (m *member) checkpoint() {
	if !m.running {
		return
	}
	m.collect()
	if m.instance.checkpoint() > 0 && !m.primary && m.sim.archiveDown {
		m.sim.reached[backlogRecycled]++
	}
}

// watchLedger updates the keeper's cache of the ledger, as its watch would.
func (m *member) watchLedger() {
	_, err := m.archiver.ledger.read(m.sim.t.Context())
	m.check(err)
}

func (m *member) collect() {
	s := m.sim
	if s.bug == runningIsNotSpooled {
		return
	}
	_, err := m.archiver.collect(s.t.Context())
	m.check(err)
	_, revision := s.ledger()
	if cached := m.archiver.ledger.cached; m.running && cached != nil && cached.Revision < revision {
		s.reached[staleLedger]++
	}
}

func (m *member) record() {
	m.check(m.recorder.record(m.sim.t.Context()))
	m.sim.checkLedger()
}

func (m *member) drain() {
	if m.stopDrain != nil {
		return // this step is part of its slow archive_command
	}
	ctx, cancel := context.WithCancel(m.sim.t.Context())
	defer cancel()
	m.stopDrain = cancel
	m.check(m.drainer.drain(ctx))
	m.stopDrain = nil
	m.sim.checkLedger()
}

// check checks the result of a pass.
func (m *member) check(err error) {
	switch {
	case errors.Is(err, store.ErrConflict):
		m.sim.reached[staleClusterData]++
	case err != nil && !errors.Is(err, errInjected) && !errors.Is(err, context.Canceled):
		m.sim.violate(unexpectedError, "%s: %v", m.uid, err)
	}
}
