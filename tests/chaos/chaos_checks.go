package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/wal"
	"stolon/internal/status"
	"stolon/tests/lib/harness"
)

// A symptom is the kind of a finding. Its first word is the property that is violated.
type symptom string

const (
	lostCommit    symptom = "safety, lost commit"
	lostRead      symptom = "safety, lost row that was read"
	staleRow      symptom = "safety, stale read"
	differentRows symptom = "safety, instances differ"
	corruption    symptom = "safety, amcheck"
	outage        symptom = "liveness, outage"
	lowRate       symptom = "liveness, rate of commits"
	noRecovery    symptom = "liveness, no recovery"
	needlessCopy  symptom = "liveness, needless base backup"
	crash         symptom = "liveness, crash"
	requestFails  symptom = "liveness, request fails"
	requestHangs  symptom = "liveness, request hangs"
	needlessMove  symptom = "restraint, master replaced"
	falseService  symptom = "truth, clients are not served"
	falseOutage   symptom = "truth, clients are served"
)

// A finding is a violation of what the documentation promises.
type finding struct {
	symptom symptom
	text    string
	// samples are the statuses that contradict the clients.
	samples []statusSample
}

func (x *trial) report(f finding, format string, args ...any) {
	f.text = fmt.Sprintf(format, args...)
	x.findings = append(x.findings, f)
	x.logf("%s: %s", f.symptom, f.text)
}

// checkData compares the instances with what the clients know, and with each other.
func (x *trial) checkData() {
	x.finishTransactions()
	acknowledged, read := x.clients.rows()
	x.awaitRecovery(time.Now())

	written := map[int]bool{}
	for value := range strings.FieldsSeq(x.mustRun(asAdmin(x.master().SQL()), "select n from written")) {
		row, _ := strconv.Atoi(value) // the column is an integer
		written[row] = true
	}
	x.checkSurvival(lostCommit, acknowledged, written)
	for _, k := range x.Keepers {
		for row, at := range read {
			if !written[row] && postmasterDiedAround(x.marks.since(k.Process), at) {
				x.lostEarlier[row] = true
			}
		}
	}
	x.checkSurvival(lostRead, read, written)
	x.checkLinearizability(written)

	x.clients.setPaused(true)
	defer x.clients.setPaused(false)
	x.checkSameRows()
	for _, k := range x.Keepers {
		x.checkInitForks(k)
		x.checkIndexes(k)
	}
}

// orphanLine matches what a backend logs when it notices that the postmaster has died. The submatch is the time.
var orphanLine = regexp.MustCompile(`(\S+ \S+ \S+) \[\d+\] FATAL:  .* unexpected postmaster exit`)

// postmasterDiedAround reports whether a log shows the death of a postmaster within a second of then. That ends the
// wait of each commit, which the remaining queries can then see (syncrepl.md).
func postmasterDiedAround(log string, then time.Time) bool {
	return slices.ContainsFunc(orphanLine.FindAllStringSubmatch(log, -1), func(match []string) bool {
		at, err := time.ParseInLocation("2006-01-02 15:04:05.000 MST", match[1], time.Local)
		return err == nil && at.Sub(then).Abs() < time.Second
	})
}

// checkSurvival reports the rows that were acknowledged or read, but are missing. An asynchronous failover may lose
// those of the current trial.
func (x *trial) checkSurvival(s symptom, rows map[int]time.Time, written map[int]bool) {
	var missing []int
	for row, at := range rows {
		if written[row] || x.lostEarlier[row] {
			continue
		}
		if at.Before(x.began) || !x.mayLoseCommits() {
			missing = append(missing, row)
		}
		x.lostEarlier[row] = true
	}
	if len(missing) > 0 {
		row := slices.Min(missing)
		x.report(finding{symptom: s}, "%d rows are missing, such as %d of %s", len(missing), row,
			rows[row].Format("15:04:05.000"))
	}
}

// mayLoseCommits reports whether guarantee 3 applies to the trial, and neither guarantee 2 nor 4.
func (x *trial) mayLoseCommits() bool {
	if x.choices.isSynchronous() || x.primary != nil {
		return false
	}
	isUnplanned := func(name string) bool {
		if name == "failkeeper" { // it loses commits only if its successor can't receive the master's last WAL in time
			return slices.Contains(x.masters[1:], x.slowed)
		}
		return slices.Contains([]effect{masterCrashes, masterLost, masterUnreachable, allHostsLost}, events[name].effect)
	}
	return len(x.masters) > 1 && (isUnplanned(x.choices[dimEvent]) || isUnplanned(x.choices[dimSecond]))
}

// checkSameRows compares all logged tables, including the catalogs, and the prepared transactions. Writers may still
// commit their last rows.
func (x *trial) checkSameRows() {
	const tables = "select oid::regclass::text from pg_class where relkind = 'r' and relpersistence = 'p'"
	digest := "select 'prepared', count(*), 0 from pg_prepared_xacts"
	for table := range strings.FieldsSeq(x.mustRun(x.source(), tables)) {
		digest += fmt.Sprintf(" union all select '%s', count(*), sum(hashtext(t::text)) from %[1]s t", table)
	}
	digest += " order by 1"

	var difference string
	isSame := poll(time.Now().Add(fastLimit), pollInterval, func() bool {
		want := x.mustRun(x.source(), digest)
		for _, k := range x.Keepers {
			if got, err := asAdmin(k.SQL()).Try(recoveryLimit, digest); got != want {
				difference = fmt.Sprintf("%s has %q (%v), want %q", k.UID, otherLines(got, want), err, otherLines(want, got))
				return false
			}
		}
		return true
	})
	if !isSame {
		x.report(finding{symptom: differentRows}, "%s", difference)
	}
}

// otherLines returns the lines of a that b lacks.
func otherLines(a, b string) []string {
	common := strings.Split(b, "\n")
	return slices.DeleteFunc(strings.Split(a, "\n"), func(line string) bool { return slices.Contains(common, line) })
}

// checkInitForks reports logged relations that have an initialization fork. The next recovery would empty them.
func (x *trial) checkInitForks(k *harness.Keeper) {
	const query = `select relname from pg_class
		where relpersistence = 'p' and (pg_stat_file(pg_relation_filepath(oid) || '_init', true)).size is not null`
	if rows := x.mustRun(asAdmin(k.SQL()), query); rows != "" {
		x.report(finding{symptom: differentRows}, "%s has an initialization fork of %q", k.UID, rows)
	}
}

// checkIndexes runs amcheck on the workloads' relations, and on the catalog that a workload rewrites.
func (x *trial) checkIndexes(k *harness.Keeper) {
	const tables = `(select oid from pg_class
		where relkind = 'r' and relpersistence = 'p' and (relnamespace = 2200 or relname = 'pg_class'))`
	queries := []string{"select 1 from pg_index where indrelid in " + tables +
		" and bt_index_check(indexrelid, true)::text <> ''"}
	if x.choices.number(dimPostgres) >= 14 {
		queries = append(queries, "select t.oid::regclass, msg from "+tables+" t, verify_heapam(t.oid) limit 3")
	}
	for _, query := range queries {
		if rows, err := asAdmin(k.SQL()).Try(recoveryLimit, query); err != nil || rows != "" {
			x.report(finding{symptom: corruption}, "%s: %s %v", k.UID, rows, err)
		}
	}
}

// checkOutage judges the time from the first event until now. An outage that is still going on is awaited.
func (x *trial) checkOutage() {
	if x.limit == noLimit {
		return
	}
	served := append([]time.Time{x.injected}, x.clients.servedSince(x.injected)...)
	if last := served[len(served)-1]; time.Since(last) > faultTail {
		x.clients.awaitService(last.Add(slowLimit + time.Second))
	}

	if gap := longestGap(x.injected, time.Now(), x.clients.servedSince(x.injected)); gap > x.limit {
		x.report(finding{symptom: outage}, "no client was served for %.1f s, the limit is %s; status: %s",
			gap.Seconds(), x.limit, x.status().Summary)
	}
}

// checkRate waits until commits have regained their rate, and reports it if they haven't by the deadline.
func (x *trial) checkRate(when string, deadline time.Time) {
	var rate float64
	if !poll(deadline, pollInterval, func() bool {
		rate = x.commitRate(time.Now())
		return rate >= minRateShare*x.usualRate
	}) {
		x.report(finding{symptom: lowRate}, "%s a client commits %.1f times a second instead of %.1f; status: %s",
			when, rate, x.usualRate, x.status().Summary)
	}
}

// checkRateDuringFault judges the rate of commits before the repair of the first event, once clients are served.
func (x *trial) checkRateDuringFault() {
	if !isDegradation(x.choices[dimEvent]) {
		return
	}
	if x.limit != noLimit && x.choices.rateMustRecover() {
		time.Sleep(time.Until(x.injected.Add(2 * rateWindow))) // earlier commits must not count
		x.checkRate("during the fault", x.injected.Add(slowLimit+rateWindow))
	}
	x.notes = append(x.notes, fmt.Sprintf("rate %.0f %%", 100*x.commitRate(time.Now())/x.usualRate))
}

// longestGap returns the longest part of an interval that has none of the ordered times, which lie in it.
func longestGap(from, to time.Time, times []time.Time) (gap time.Duration) {
	for _, at := range times {
		gap = max(gap, at.Sub(from))
		from = at
	}
	return max(gap, to.Sub(from))
}

// awaitRecovery waits until every proxy leads to one master, clients are served, and every other instance streams and
// has replayed the master's WAL. The documentation demands an operator after none of the events.
func (x *trial) awaitRecovery(repaired time.Time) {
	var missing string
	hasRecovered := func() bool {
		missing = x.missingForRecovery()
		if missing != "" {
			x.releaseReplay()
		}
		return missing == ""
	}

	limit := recoveryLimit
	isRecovered := poll(repaired.Add(limit), pollInterval, hasRecovered)
	if !isRecovered && x.handshakeDelayedShutdown() {
		x.notes = append(x.notes, "a TLS handshake has delayed a shutdown")
		limit += authenticationTimeout
		isRecovered = poll(repaired.Add(limit), pollInterval, hasRecovered)
	}
	if !isRecovered {
		x.t.Fatalf("%s: %s after the end of the faults, %s; status: %+v", noRecovery, limit, missing, x.status())
	}
}

// handshakeDelayedShutdown reports whether a keeper has met the hang of PostgreSQL 13 (known_issues.md).
func (x *trial) handshakeDelayedShutdown() bool {
	hasLogged := func(k *harness.Keeper) bool {
		return strings.Contains(x.marks.since(k.Process), "logins that do not exit")
	}
	return x.choices.number(dimPostgres) == 13 && x.choices.isOn(dimTLS) && slices.ContainsFunc(x.Keepers, hasLogged)
}

// missingForRecovery returns why the cluster has not recovered, or "".
func (x *trial) missingForRecovery() string {
	for _, p := range x.processes() {
		if !p.Running() {
			return p.Name + " has exited"
		}
	}
	if !x.clients.awaitService(time.Now().Add(time.Second)) || !x.observeMaster() {
		return "no client is served"
	}
	position, err := x.source().Try(readTimeout, "select pg_current_wal_flush_lsn()")
	if err != nil {
		return fmt.Sprintf("the master's position is unknown: %v", err)
	}

	isCurrent := hasReplayed(position) + " and exists (select from pg_stat_wal_receiver where status = 'streaming')"
	for _, k := range x.Keepers {
		if k == x.master() && x.primary == nil {
			continue
		}
		var answer string
		if !poll(time.Now().Add(time.Second), pollInterval/2, func() bool {
			answer, err = asAdmin(k.SQL()).Try(readTimeout, isCurrent)
			return answer == "true"
		}) {
			return fmt.Sprintf("%s doesn't stream, or has not replayed up to %s (error: %v)", k.UID, position, err)
		}
	}

	for _, p := range x.Proxies {
		if port, err := asApp(p.SQL()).Try(readTimeout, "select inet_server_port()"); port != x.master().Port {
			return fmt.Sprintf("%s doesn't lead to the master (error: %v)", p.Name, err)
		}
	}
	return ""
}

// dataDirectories identifies the data of each keeper. A base backup replaces the directory.
func (x *trial) dataDirectories() map[*harness.Keeper]uint64 {
	directories := map[*harness.Keeper]uint64{}
	for _, k := range x.Keepers {
		var stat unix.Stat_t
		if err := unix.Stat(k.PGDir(), &stat); err != nil {
			x.t.Fatal(err)
		}
		directories[k] = stat.Ino // the device may change with a power cut
	}
	return directories
}

// rewindError matches a failure of pg_rewind, which is "fatal" before PostgreSQL 15.
var rewindError = regexp.MustCompile(`pg_rewind: (error|fatal):`)

// unloggedResetError matches PostgreSQL's failure to reset an unlogged table at the end of crash recovery
// (known_issues.md).
var unloggedResetError = regexp.MustCompile(`redo done at [^;\n]*; [^;\n]*could not create file \S+ File exists`)

// unloggedHints matches the causes for which a standby's diverged data is not rewound (protocol.md K47).
var unloggedHints = regexp.MustCompile(`has replayed transactions that the master lacks|diverged before its last`)

// checkCopies reports the base backups that neither a request nor a rule of a rejoin demands. redo is the master's
// redo point from before the trial.
func (x *trial) checkCopies(before map[*harness.Keeper]uint64, redo string) {
	canRewind := x.choices.isOn(dimRewind) && !x.choices.isStandbyCluster()
	// The second successor may not have known the first one's timeline, and used its number again (protocol.md K7).
	mayReuseTimeline := !x.choices.isSynchronous() && len(x.masters) > 2

	for k, now := range x.dataDirectories() {
		if before[k] == now {
			continue
		}
		switch {
		case k == x.reinitialized:
			x.notes = append(x.notes, k.UID+" copied on request")
		case strings.Contains(x.marks.since(k.Process), "has already been removed") && x.mayLackWAL(redo):
			x.notes = append(x.notes, k.UID+" copied for lack of WAL")
		case len(x.masters) > 2 && rewindError.MatchString(x.marks.since(k.Process)):
			x.notes = append(x.notes, k.UID+" copied after a change of master interrupted pg_rewind")
		case x.choices[dimCondition] == failingArchive && x.ranWhenReplaced(k) && x.rewindNeededBacklog(k):
			x.notes = append(x.notes, k.UID+" copied because pg_rewind needed WAL from the backlog")
		case x.hasDiverged(k) && (!canRewind || mayReuseTimeline):
			x.notes = append(x.notes, k.UID+" copied after it diverged")
		case unloggedHints.MatchString(x.marks.since(k.Process)) && (!slices.Contains(x.masters, k) || len(x.masters) > 2):
			x.notes = append(x.notes, k.UID+" copied because it had replayed diverged transactions")
		case unloggedResetError.MatchString(x.marks.since(k.Process)):
			x.notes = append(x.notes, k.UID+" copied because crash recovery could not reset an unlogged table")
		default:
			x.report(finding{symptom: needlessCopy}, "%s was copied; its old data has diverged: %t", k.UID, x.hasDiverged(k))
		}
	}
}

// ranWhenReplaced reports whether the keeper's instance has not crashed, or was starting again in place when it was
// replaced. Either way it may have written a checkpoint past the fork.
func (x *trial) ranWhenReplaced(k *harness.Keeper) bool {
	return !slices.Contains(x.crashed, k) ||
		strings.Contains(x.marks.since(k.Process), "it runs as a primary and the cluster has another master")
}

// rewindLacksSegment matches the name of a segment that pg_rewind could not open.
var rewindLacksSegment = regexp.MustCompile(`pg_rewind: error: could not open file \S*/pg_wal/([0-9A-F]{24})`)

// rewindNeededBacklog reports whether pg_rewind has failed for a segment that the keeper had moved into its backlog.
func (x *trial) rewindNeededBacklog(k *harness.Keeper) bool {
	segment := rewindLacksSegment.FindStringSubmatch(x.marks.since(k.Process))
	if segment == nil {
		return false
	}
	archived := fmt.Sprintf("backlog archived\t{\"file\": %q}", segment[1])
	return poll(time.Now().Add(recoveryLimit), pollInterval, func() bool {
		return strings.Contains(x.marks.since(k.Process), archived)
	})
}

// mayLackWAL reports whether the WAL since the position exceeds maxRetainedWal, or two promotions may have renamed one
// of its segments for the archive.
func (x *trial) mayLackWAL(since string) bool {
	if x.choices.isOn(dimArchive) && len(x.masters) > 2 {
		return true
	}
	exceeds := fmt.Sprintf("select pg_current_wal_lsn() - '%s' >= %d", since, x.choices.number(dimRetention)<<20)
	return x.mustRun(asAdmin(x.source()), exceeds) == "true"
}

// hasDiverged reports whether the keeper's old data has a complete record beyond a fork in the master's history. The
// keeper must have kept such data (guarantee 5).
func (x *trial) hasDiverged(k *harness.Keeper) bool {
	histories, _ := filepath.Glob(filepath.Join(x.master().PGDir(), "pg_wal", "*.history")) // a valid pattern
	if len(histories) == 0 {
		return false
	}
	history, err := os.ReadFile(slices.Max(histories))
	if err != nil {
		x.t.Fatal(err)
	}

	return slices.ContainsFunc(asideDirectories(k), func(dir string) bool {
		timeline := strconv.Itoa(lastTimeline(dir))
		fork := regexp.MustCompile(`(?m)^` + timeline + `\t(\S+)`).FindSubmatch(history)
		if fork == nil {
			// The data ends on an abandoned timeline, or on the master's, whose number may have been used twice.
			return lastTimeline(dir) != lastTimeline(x.master().PGDir()) || len(x.masters) > 2
		}
		return x.hasRecordAt(dir, string(fork[1]))
	})
}

// hasRecordAt reports whether a complete record of a data directory's last timeline begins at the position.
func (x *trial) hasRecordAt(dataDir, position string) bool {
	start, err := wal.ParseLSN(position)
	if err != nil {
		x.t.Fatal(err)
	}
	megabytes, _ := strconv.ParseUint(x.choices[dimSegment], 10, 64) // each value is a number
	first := wal.SegmentName(uint64(lastTimeline(dataDir)), start, megabytes<<20)
	segments, _ := filepath.Glob(filepath.Join(dataDir, "pg_wal", anySegment)) // a valid pattern

	// Without the names, pg_waldump takes the size of segments from any file, and fails if that is only preallocated.
	dump := exec.Command(filepath.Join(harness.PGBin(), "pg_waldump"),
		"--start", position, "--limit", "1", filepath.Join(dataDir, "pg_wal", first), slices.Max(segments))
	output, _ := dump.CombinedOutput() // it fails without a record
	found := strings.Contains(string(output), "rmgr:")
	if !found {
		x.t.Logf("no record at %s in %s: %s", position, dataDir, output)
	}
	return found
}

// anySegment matches the names of WAL segments.
const anySegment = "????????????????????????"

// lastTimeline returns the highest timeline of which a data directory has a segment, or 0.
func lastTimeline(dataDir string) (timeline int) {
	segments, _ := filepath.Glob(filepath.Join(dataDir, "pg_wal", anySegment)) // a valid pattern
	if len(segments) > 0 {
		_, _ = fmt.Sscanf(filepath.Base(slices.Max(segments)), "%8X", &timeline) // it stays 0 for another file
	}
	return timeline
}

// crashLine matches a PANIC of PostgreSQL, a signal that no event sends (SIGABRT, SIGBUS, SIGSEGV), and a panic of Go.
var crashLine = regexp.MustCompile(`(?m)^.*(PANIC:  |was terminated by signal (6|7|11):).*$|^(panic|fatal error): .*$`)

// checkProcesses reports the crashes that no event has caused.
func (x *trial) checkProcesses() {
	for _, p := range x.processes() {
		if line := crashLine.FindString(x.marks.since(p)); line != "" {
			x.report(finding{symptom: crash}, "%s: %s", p.Name, line)
		}
	}
}

// checkRestraint reports a master that has served clients and was replaced without an event that allows it.
func (x *trial) checkRestraint() {
	changes := len(x.masters) - 1
	if changes == 0 {
		return
	}
	first, second := x.choices[dimEvent], x.choices[dimSecond]
	x.cooldowns = append(x.cooldowns, events[first].effect, events[second].effect)

	allowed := x.allowedChanges(first, x.limit != noLimit)
	if x.isSecond {
		allowed += x.allowedChanges(second, x.limit != noLimit && events[second].effect == nothingLost)
	}
	if changes > allowed {
		x.report(finding{symptom: needlessMove}, "the master has changed %d times, from %s to %s; the events allow %d",
			changes, x.masters[0].UID, x.master().UID, allowed)
	}
}

// allowedChanges returns how often an event may change the master. keepsStandbys means that enough standbys remain for
// the commits of the current one.
func (x *trial) allowedChanges(name string, keepsStandbys bool) int {
	sparing := []effect{nothingLost, standbyLost, standbySlow, masterSlow, allStandbysLost, storeLost}
	sparesMaster := slices.Contains(sparing, events[name].effect)
	switch {
	case name == "promote":
		return 0
	case name == "kill-master-keeper" && x.primary != nil:
		return 1 // failover.md keeps such a master only while clients commit
	case sparesMaster && keepsStandbys:
		return 0
	default:
		return 1
	}
}

// A statusSample is the output of one "stolonctl status".
type statusSample struct {
	statusReport
	at time.Time // when the command ended
}

func (s statusSample) saysServed() bool {
	return s.Condition == status.Healthy || s.Condition == status.Impaired
}

func (s statusSample) saysNotServed() bool {
	return s.Condition == status.Interrupted || s.Condition == status.Down
}

// watchStatus samples the status once a second, until stop is called.
func (x *trial) watchStatus() (stop func() []statusSample) {
	var samples []statusSample
	stopSampling := repeat(time.Second, func() {
		report := x.status()
		samples = append(samples, statusSample{report, time.Now()})
	})
	return func() []statusSample {
		stopSampling()
		for i, s := range samples {
			if i == 0 || s.Summary != samples[i-1].Summary {
				x.logf("status at %s: %s: %s", s.at.Format("15:04:05.000"), s.Condition, s.Summary)
			}
		}
		return samples
	}
}

// checkTruth compares the samples with the clients, and waits until the status admits the recovery.
func (x *trial) checkTruth(samples []statusSample) {
	samples = slices.DeleteFunc(samples, func(s statusSample) bool { return s.at.Before(x.injected) })
	for _, f := range contradictions(samples, x.clients.servedSince(x.injected)) {
		first, last := f.samples[0], f.samples[len(f.samples)-1]
		x.report(f, "for %.0f s from %s the status was %s: %s", last.at.Sub(first.at).Seconds(),
			first.at.Format(time.TimeOnly), last.Condition, last.Summary)
	}

	var last statusSample
	if !poll(time.Now().Add(falseOutageDelay), time.Second, func() bool {
		last = statusSample{x.status(), time.Now()}
		return last.saysServed()
	}) {
		x.report(finding{symptom: falseOutage, samples: []statusSample{last}}, "after the recovery: %+v", last.statusReport)
	}
}

// contradictions returns the series of samples that contradict the clients for longer than allowed. served has the
// ordered times at which a client was served. A command that has failed says nothing.
func contradictions(samples []statusSample, served []time.Time) (found []finding) {
	// contradiction returns what is wrong with both of two consecutive samples, or "".
	contradiction := func(a, b statusSample) symptom {
		wereServed := len(since(served, a.at)) > len(since(served, b.at))
		switch {
		case a.saysServed() && b.saysServed() && !wereServed:
			return falseService
		case a.saysNotServed() && b.saysNotServed() && wereServed:
			return falseOutage
		default:
			return ""
		}
	}

	delays := map[symptom]time.Duration{falseService: falseServiceDelay, falseOutage: falseOutageDelay}
	for first := 0; first < len(samples)-1; {
		s := contradiction(samples[first], samples[first+1])
		last := first + 1
		for last < len(samples)-1 && contradiction(samples[last], samples[last+1]) == s {
			last++
		}
		if s != "" && samples[last].at.Sub(samples[first].at) > delays[s] {
			found = append(found, finding{symptom: s, samples: samples[first : last+1]})
		}
		first = last
	}
	return found
}
