package policy

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"stolon/internal/postgresql/wal"
)

const size = 16 << 20

// file parses a short name: "1/3" is segment 3 of timeline 1, "1/3.partial" its partial form, and "2.history" the
// history of timeline 2.
func file(short string) wal.File {
	stem, suffix, dotted := strings.Cut(short, ".")
	var timeline, segment uint64
	n, _ := fmt.Sscanf(stem, "%d/%d", &timeline, &segment)
	name := wal.SegmentName(timeline, wal.LSN(segment*size), size)
	if n == 1 {
		name = wal.HistoryFileName(timeline)
	} else if dotted {
		name += "." + suffix
	}
	f, ok := wal.ParseFile(name, size)
	if !ok {
		panic("invalid name " + short)
	}
	return f
}

// directory parses short names, each with an optional ":ready" or ":done".
func directory(newest wal.Branch, names string) wal.Directory {
	dir := wal.Directory{SegmentSize: size, Newest: newest}
	for field := range strings.FieldsSeq(names) {
		short, status, _ := strings.Cut(field, ":")
		dir.Entries = append(dir.Entries, wal.Entry{File: file(short), Status: wal.ArchiveStatus(status)})
	}
	return dir
}

// ledger returns a ledger that is active since segment 1/1 and has the files.
func ledger(names string) Ledger {
	l := Ledger{Since: Point{1, size}, Masters: []string{"m1"}}
	for short := range strings.FieldsSeq(names) {
		l = l.With(file(short))
	}
	return l
}

// inside returns a position inside a segment.
func inside(segment wal.LSN) wal.LSN { return segment*size + 100 }

// branch returns a history that left timeline 1 at the first fork, timeline 2 at the second, and so on.
func branch(forks ...wal.LSN) wal.Branch {
	b := wal.Branch{Timeline: uint64(len(forks) + 1)}
	for i, fork := range forks {
		b.History = append(b.History, wal.HistoryEntry{Timeline: uint64(i + 1), SwitchPoint: fork})
	}
	return b
}

func wantActions(t *testing.T, got []Action, want ...Action) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}

func TestStandbySpoolsOnlyWhatMayBeLost(t *testing.T) {
	dir := directory(branch(), "1/1:done 1/2:done 1/3:done 1/4 1/5:done 1/6 1/7")
	standby := Running{Timeline: 1, Position: inside(6), Replayed: inside(6), KeepSize: 128 << 20, MasterTimeline: 1}

	t.Run("the archiver keeps up", func(t *testing.T) {
		wantActions(t, WhileRunning(dir, ledger("1/1 1/2 1/3"), standby))
	})
	t.Run("an archived segment of a base backup is not offered again", func(t *testing.T) {
		wantActions(t, WhileRunning(dir, ledger("1/1 1/2 1/3 1/4"), standby), Action{file("1/4"), None, true})
	})
	t.Run("the archiver lags by half of wal_keep_size", func(t *testing.T) {
		wantActions(t, WhileRunning(dir, ledger(""), standby), Action{file("1/1"), Copy, false})
	})
	t.Run("segments have come since the sample", func(t *testing.T) {
		outdated := Running{Timeline: 1, Position: inside(1), KeepSize: 128 << 20}
		wantActions(t, WhileRunning(dir, ledger(""), outdated), Action{file("1/1"), Copy, false})
	})
	t.Run("no master keeps the ledger", func(t *testing.T) {
		wantActions(t, WhileRunning(dir, Ledger{}, standby))
	})
	t.Run("a later timeline is left alone", func(t *testing.T) {
		wantActions(t, WhileRunning(directory(branch(inside(7)), "2.history"), ledger("2.history"), standby))
	})
	t.Run("a history file is never recycled", func(t *testing.T) {
		dir := directory(branch(inside(2)), "2.history:done")
		wantActions(t, WhileRunning(dir, ledger(""), Running{Timeline: 2, Position: inside(6), MasterTimeline: 2}))
	})
	t.Run("a waiting file is left only to a running archiver", func(t *testing.T) {
		dir := directory(branch(), "1/1:ready")
		wantActions(t, WhileRunning(dir, ledger("1/1"), standby), Action{file("1/1"), None, true})
		wantActions(t, WhileRunning(dir, ledger("1/1"), Running{Timeline: 1, HasArchiver: true}))
	})
	t.Run("the master was replaced", func(t *testing.T) {
		standby.MasterTimeline = 2
		wantActions(t, WhileRunning(dir, ledger("1/1 1/2 1/3"), standby),
			Action{file("1/4"), Copy, true}, Action{file("1/5"), Copy, false})
	})
}

func TestPrimarySpoolsOnlyEarlierTimelines(t *testing.T) {
	dir := directory(branch(inside(3), inside(3)), "1/1:ready 1/2:done 1/3:done 1/4 2.history:done "+
		"2/3.partial:ready 3.history:done 3/3:done 3/4:ready 3/5")
	primary := Running{Primary: true, Timeline: 3, Position: inside(5), Replayed: inside(5), HasArchiver: true}
	wantActions(t, WhileRunning(dir, ledger(""), primary),
		Action{file("1/2"), Copy, false}, Action{file("1/4"), None, true}, Action{file("2.history"), Copy, false})
}

// A checkpoint marks every old segment without a status as ready.
func TestSegmentsPastAForkAreTakenFromTheArchiver(t *testing.T) {
	dir := directory(branch(3*size), "1/2:done 1/3 1/4:ready 1/5:done 2.history:done 2/3")
	archived := ledger("1/2 2.history")
	for _, primary := range []bool{false, true} {
		r := Running{Primary: primary, Timeline: 2, Position: inside(3), Replayed: inside(3), HasArchiver: primary}
		wantActions(t, WhileRunning(dir, archived, r), Action{file("1/3"), None, true}, Action{file("1/4"), None, true})
	}

	hasNotSwitched := Running{Timeline: 1, Position: 3 * size, Replayed: 3 * size, KeepSize: 128 << 20}
	wantActions(t, WhileRunning(dir, archived, hasNotSwitched))
}

func TestStoppedInstanceHandsOverItsBacklog(t *testing.T) {
	dir := directory(branch(inside(2)), "1/1:done 1/2.partial:ready 2.history:ready 2/2:done 2/3:done "+
		"2/4:ready 2/5:ready 2/6:ready 2/7 2/8")
	stopped := Stopped{WasPrimary: true, Redo: inside(6), KeepSize: size}
	wantActions(t, WhileStopped(dir, ledger("2/2 2/6"), stopped),
		Action{file("1/1"), Move, false},
		Action{file("1/2.partial"), Copy, true},
		Action{file("2.history"), Copy, true},
		Action{file("2/3"), Record, false},
		Action{file("2/4"), Move, true},
		Action{file("2/5"), Copy, true},
		Action{file("2/6"), None, true})

	t.Run("a standby has archived nothing", func(t *testing.T) {
		dir := directory(branch(), "1/1:done 1/2")
		wantActions(t, WhileStopped(dir, ledger(""), Stopped{}), Action{file("1/1"), Copy, false})
	})
	t.Run("a segment that ends at the fork and at the redo point is complete", func(t *testing.T) {
		dir := directory(branch(2*size), "1/1")
		wantActions(t, WhileStopped(dir, ledger(""), Stopped{Redo: 2 * size}), Action{file("1/1"), Copy, false})
	})
	t.Run("without a ledger", func(t *testing.T) {
		dir := directory(branch(), "1/1:done 1/2:ready 1/3")
		wantActions(t, WhileStopped(dir, Ledger{}, Stopped{WasPrimary: true}), Action{file("1/2"), Copy, true})
	})
}

func TestOnlyTheSurvivingHistoryIsDue(t *testing.T) {
	third := Survivor{Branch: branch(inside(5), 8*size), DB: "m3"}
	with := func(edit func(*Survivor)) Survivor {
		s := third
		edit(&s)
		return s
	}
	skipped := with(func(s *Survivor) { s.History = s.History[:1] })
	truncated := with(func(s *Survivor) { s.History = s.History[1:] })
	ambiguous := with(func(s *Survivor) { s.Ambiguous = map[uint64]bool{2: true} })
	local := with(func(s *Survivor) { s.Local = true })
	external := with(func(s *Survivor) { s.External, s.Position = true, inside(9) })
	externalAtEnd := with(func(s *Survivor) { s.External, s.Position = true, 9*size })
	advanced := with(func(s *Survivor) { s.Position = inside(9) })
	lastLine := Survivor{Branch: wal.Branch{Timeline: 4, History: []wal.HistoryEntry{{Timeline: 3}}}}

	for _, c := range []struct {
		name, file, source string
		survivor           Survivor
		want               Verdict
	}{
		{"before the fork", "1/4", "m1", third, Due},
		{"archived", "1/3", "m1", third, Discard},
		{"contains the fork", "1/5", "m1", third, Discard},
		{"past the fork", "1/6", "m1", third, Discard},
		{"ends at the fork", "2/7", "m2", third, Due},
		{"begins at the fork", "2/8", "m2", third, Discard},
		{"during a change of master", "1/4", "m1", Survivor{}, Hold},
		{"the master's timeline", "3/8", "m3", third, Hold},
		{"a later timeline", "4/8", "m4", third, Hold},
		{"an abandoned timeline", "2/6", "m2", skipped, Discard},
		{"the history of an abandoned timeline", "2.history", "m2", skipped, Due},
		{"before the known history", "1/4", "m1", truncated, Hold},
		{"an ambiguous timeline of a master without clients", "2/6", "m2", ambiguous, Hold},
		{"an ambiguous history of a master without clients", "2.history", "m2", ambiguous, Hold},
		{"an ambiguous timeline of a master with clients", "2/6", "m1", ambiguous, Due},
		{"the partial segment at the fork", "1/5.partial", "m1", third, Due},
		{"that of a master without clients", "1/5.partial", "m2", third, Discard},
		{"a partial segment elsewhere", "1/4.partial", "m1", third, Discard},
		{"a backup before the fork", "1/4.00000028.backup", "m1", third, Due},
		{"a backup past the fork", "1/6.00000028.backup", "m1", third, Discard},
		{"taken from the master here", "3/8", "m3", local, Due},
		{"another timeline of the master's number", "3/8", "m2", local, Hold},
		{"received by a standby cluster", "3/8", "m3", external, Due},
		{"just received by it", "3/8", "m3", externalAtEnd, Due},
		{"written by a primary", "3/8", "m3", advanced, Hold},
		{"the history of a later timeline", "4.history", "m4", third, Hold},
		{"a history file before the known history", "2.history", "m2", lastLine, Due},
		{"a partial segment that ends at the fork", "2/7.partial", "m1", third, Discard},
		{"a partial segment that begins at the fork", "2/8.partial", "m1", third, Discard},
		{"a backup that begins at the fork", "2/8.00000028.backup", "m1", third, Discard},
		{"not received by a standby cluster", "3/9", "m3", external, Hold},
	} {
		f := Spooled{Entry: wal.Entry{File: file(c.file)}, Source: c.source}
		if got := Judge(f, ledger("1/3"), c.survivor); got != c.want {
			t.Errorf("%s: verdict on %s is %d, want %d", c.name, c.file, got, c.want)
		}
	}
}

func TestLedgerFollowsTheMastersArchiver(t *testing.T) {
	primary := Primary{
		DB: "m2", Position: inside(9), Backup: file("2/6.00000028.backup"),
		WAL: directory(branch(inside(3)), "1/2:done 2.history:done 2/5:done 2/6:done 2/7:ready 2/8:done 2/9"),
	}
	want := Ledger{
		Since: Point{2, 7 * size}, Backup: Point{2, 6 * size},
		Segments: []Range{{2, 3 * size, 7 * size}}, Histories: []uint64{2}, Masters: []string{"m2"},
	}
	got := Ledger{}.WithPrimary(primary)
	if again := got.WithPrimary(primary); !reflect.DeepEqual(got, want) || !reflect.DeepEqual(again, want) {
		t.Errorf("got %+v, then %+v, want %+v", got, again, want)
	}

	primary.Spool = []Spooled{{Entry: wal.Entry{File: file("2/6")}, Source: "m2"}}
	if got := (Ledger{}).WithPrimary(primary); got.Has(file("2/6")) || !got.Has(file("2/5")) {
		t.Errorf("with 2/6 marked as done by the keeper the ledger has %+v, want up to 2/5", got.Segments)
	}
}

func TestLedgerRecordsOnlyWhatTheMasterHasArchived(t *testing.T) {
	const done = "2.history:done 2/3:done 2/4:done 2/5:done"
	const all = "2.history 2/3 2/4 2/5"
	spool := func(short, source string, status wal.ArchiveStatus) []Spooled {
		return []Spooled{{wal.Entry{File: file(short), Status: status}, source}}
	}
	for _, c := range []struct {
		name, wal string
		spool     []Spooled
		want      string
	}{
		{"other files wait", "1/2:ready 2.history:ready 2/3:done", nil, "2/3"},
		{"an earlier timeline is done", "1/7:done", nil, ""},
		{"a backup history file is done", "2/3:done 2/4.00000028.backup:done", nil, "2/3"},
		{"a segment is spooled", done, spool("2/4", "m2", ""), "2.history 2/3"},
		{"the history is spooled", done, spool("2.history", "m2", ""), "2/3 2/4 2/5"},
		{"the spooled segment is archived", done, spool("2/4", "m2", wal.Done), all},
		{"it is another DB's", done, spool("2/4", "m1", ""), all},
		{"it is of an earlier timeline", done, spool("1/2", "m2", ""), all},
	} {
		primary := Primary{DB: "m2", Position: inside(9), WAL: directory(branch(inside(3)), c.wal), Spool: c.spool}
		got := ledger("").WithPrimary(primary)
		want := ledger(c.want)
		if !slices.Equal(got.Segments, want.Segments) || !slices.Equal(got.Histories, want.Histories) {
			t.Errorf("%s: got %v and %v, want %q", c.name, got.Segments, got.Histories, c.want)
		}
	}
}

func TestLedgerKeepsTheLastBackupOfTheMaster(t *testing.T) {
	for backup, known := range map[string]Point{"1/2.00000028.backup": {}, "2/4.00000028.backup": {2, 5 * size}} {
		primary := Primary{WAL: directory(branch(inside(3)), ""), Backup: file(backup)}
		if got := (Ledger{Backup: known}).WithPrimary(primary).Backup; got != known {
			t.Errorf("with %s: got %v, want %v", backup, got, known)
		}
	}
}

func TestLedgerForgetsOldTimelines(t *testing.T) {
	l := ledger("1/1 2.history 50.history 50/9")
	got := l.WithPrimary(Primary{WAL: directory(wal.Branch{Timeline: 150}, "")})
	if got.Since != (Point{Timeline: 50}) || len(got.Segments) != 1 || len(got.Histories) != 1 {
		t.Errorf("got %+v, want only timelines from 50 on", got)
	}
	if got := l.WithPrimary(Primary{WAL: directory(wal.Branch{Timeline: 101}, "")}); got.Since != l.Since {
		t.Errorf("on timeline 101 the ledger begins at %v, want %v", got.Since, l.Since)
	}
}

func TestMissingFilesAreCounted(t *testing.T) {
	master := branch(inside(5), inside(5), inside(8))
	if count, _ := (Ledger{}).Missing(master, size); count != 0 {
		t.Errorf("an inactive ledger misses %d files, want none", count)
	}
	for _, c := range []struct {
		archived string
		backup   Point
		count    int
		first    string
	}{
		{"1/1 1/2 1/3 1/4 1/5 1/6 2.history 3.history 3/5 3/6 3/7", Point{}, 0, ""},
		{"1/1 1/4 2.history 3.history 3/5 3/7", Point{}, 3, file("1/2").Name},
		{"1/1 1/2 1/3 1/4 3.history 3/5 3/6 3/7", Point{}, 1, file("2.history").Name},
		{"1/1 1/2 1/3 1/4 1/5 1/6 2.history 3.history 3/7", Point{}, 2, file("3/5").Name},
		{"", Point{1, 7 * size}, 5, file("3/5").Name},
		{"", Point{}, 9, file("1/1").Name},
		{"", Point{3, 7 * size}, 1, file("3/7").Name},
		{"", Point{4, 9 * size}, 0, ""},
	} {
		l := ledger(c.archived)
		l.Backup = c.backup
		if count, first := l.Missing(master, size); count != c.count || first != c.first {
			t.Errorf("with %q and a backup at %v: got %d from %q, want %d from %q",
				c.archived, c.backup, count, first, c.count, c.first)
		}
	}
}

func TestKeepSizeHasUnits(t *testing.T) {
	for value, want := range map[string]uint64{
		"128": 128 << 20, "2GB": 2 << 30, "64 kB": 64 << 10, "1.5GB": 0, "99999999999": 0,
	} {
		if got := KeepSize(value); got != want {
			t.Errorf("KeepSize(%q) = %d, want %d", value, got, want)
		}
	}
}

func TestSpoolTakesHalfOfTheFreeSpace(t *testing.T) {
	spool, free := uint64(0), uint64(10*size)
	for HasRoom(file("1/1"), spool, free) {
		spool += size
		free -= size
	}
	if spool != 5*size {
		t.Errorf("the spool takes %d segments of 10, want 5", spool/size)
	}
}

func TestLedgerHasOnlyWhatWasRecorded(t *testing.T) {
	l := ledger("1/3 1/2 1/5 2/6 2.history 2.history 1/4.partial")
	want := ledger("")
	want.Segments = []Range{{1, 2 * size, 4 * size}, {1, 5 * size, 6 * size}, {2, 6 * size, 7 * size}}
	want.Histories = []uint64{2}
	if !reflect.DeepEqual(l, want) {
		t.Errorf("got %+v, want %+v", l, want)
	}
	for short, want := range map[string]bool{
		"1/1": false, "1/2": true, "1/3": true, "1/4": false, "2/3": false, "1/3.partial": false,
		"2.history": true, "3.history": false,
	} {
		if got := l.Has(file(short)); got != want {
			t.Errorf("Has(%s) = %t, want %t", short, got, want)
		}
	}
}

func TestLedgerExpectsFilesSinceArchivingBegan(t *testing.T) {
	l := Ledger{Since: Point{2, 5 * size}}
	for short, want := range map[string]bool{
		"1/6": false, "2/4": false, "2/5": true, "2/6": true, "3/4": true, "2/6.partial": false,
		"2.history": false, "3.history": true,
	} {
		if got := l.expects(file(short)); got != want {
			t.Errorf("expects(%s) = %t, want %t", short, got, want)
		}
	}
}

func TestClaimIsReleased(t *testing.T) {
	got := Ledger{}.WithClaim("k1", "a").WithClaim("k2", "b").WithClaim("k1", "").Claims
	if want := map[string]string{"k2": "b"}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
