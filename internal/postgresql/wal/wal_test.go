package wal

import (
	"reflect"
	"testing"
)

func TestParseLSNAcceptsOnlyPostgreSQLFormat(t *testing.T) {
	for s, want := range map[string]LSN{
		"0/0": 0, "16/B374D848": 0x16B374D848, "FFFFFFFF/ffffffff": 1<<64 - 1, "0/5000090": 83886224,
	} {
		if got, err := ParseLSN(s); err != nil || got != want {
			t.Errorf("ParseLSN(%q) = %v, %v, want %v", s, got, err, want)
		}
	}
	for _, s := range []string{
		"", "/", "0", "0/", "/0", "0/0/0", "+1/0", " 0/0", "0/0 ", "0x1/0", "1_0/0", "100000000/0", "g/0",
	} {
		if got, err := ParseLSN(s); err == nil {
			t.Errorf("ParseLSN(%q) = %v, want an error", s, got)
		}
	}
}

func TestRecordEndExcludesPageHeader(t *testing.T) {
	for l, want := range map[LSN]LSN{
		0x2000 + 24: 0x2000, 0x2000: 0x2000, 0x2000 + 25: 0x2000 + 25, 0x2000 + 48: 0x2000 + 48,
		0x1000000 + 40: 0x1000000, 0x100000 + 40: 0x100000 + 40,
	} {
		if got := RecordEnd(l, 16<<20); got != want {
			t.Errorf("RecordEnd(%v) = %v, want %v", l, got, want)
		}
	}
}

func FuzzLSN(f *testing.F) {
	f.Add("16/B374D848")
	f.Fuzz(func(t *testing.T, s string) {
		l, err := ParseLSN(s)
		if err != nil {
			return
		}
		if again, err := ParseLSN(l.String()); err != nil || again != l {
			t.Errorf("ParseLSN(%q) = %v, %v, want %v", l.String(), again, err, l)
		}
	})
}

func TestSegmentNamesFollowTheSegmentSize(t *testing.T) {
	tests := []struct {
		timeline uint64
		pos      LSN
		size     uint64
		want     string
	}{
		{1, 0x1000000, 16 << 20, "000000010000000000000001"},
		{2, 0x1FFFFFF, 16 << 20, "000000020000000000000001"},
		{1, 0x1FF000000, 16 << 20, "0000000100000001000000FF"},
		{1, 0x1FF000000, 64 << 20, "00000001000000010000003F"},
		{1, 0x1FF000000, 1 << 30, "000000010000000100000003"},
		{1, 0x1FF000000, 1 << 20, "000000010000000100000FF0"},
		{17, 0x5000000, 1 << 20, "000000110000000000000050"},
	}
	for _, tt := range tests {
		got := SegmentName(tt.timeline, tt.pos, tt.size)
		if got != tt.want {
			t.Errorf("SegmentName(%d, %v, %d) = %q, want %q", tt.timeline, tt.pos, tt.size, got, tt.want)
		}
		timeline, start, err := ParseSegmentName(got, tt.size)
		containsPos := start <= tt.pos && uint64(tt.pos-start) < tt.size
		if err != nil || timeline != tt.timeline || !containsPos {
			t.Errorf("ParseSegmentName(%q, %d) = %d, %v, %v", got, tt.size, timeline, start, err)
		}
	}
	for _, name := range []string{"0000000100000001000000FF", "000000010000000100000040", "00000002.history"} {
		if _, _, err := ParseSegmentName(name, 64<<20); err == nil {
			t.Errorf("ParseSegmentName accepts %s as a segment of 64 MiB, of which 3F is the last", name)
		}
	}
}

func TestSegmentNameIs24UpperCaseHexDigits(t *testing.T) {
	for name, want := range map[string]bool{
		"000000010000000000000001":         true,
		"0000000100000000000000AF":         true,
		"0000000100000000000000af":         false,
		"00000001000000000000000":          false,
		"0000000100000000000000011":        false,
		"000000010000000000000001.partial": false,
		"00000002.history":                 false,
		"00000001000000000000000G":         false,
		"000000010000000000000001\n":       false,
	} {
		if got := IsSegmentName(name); got != want {
			t.Errorf("IsSegmentName(%q) = %t, want %t", name, got, want)
		}
	}
	if got := WithoutTimeline("0000000A0000000B0000000C"); got != "0000000B0000000C" {
		t.Errorf("WithoutTimeline = %q", got)
	}
	if got := WithoutTimeline("00000002.history"); got != "" {
		t.Errorf("WithoutTimeline of a history = %q, want nothing", got)
	}
}

func TestParseHistory(t *testing.T) {
	tests := []struct {
		name, text string
		want       []HistoryEntry
		wantErr    bool
	}{
		{"empty", "", nil, false},
		{"one line", "1\t0/5000090\tno recovery target specified",
			[]HistoryEntry{{1, 83886224, "no recovery target specified"}}, false},
		{"blank lines and comments", "# c\n\n1\t0/50\tone\n\n3\t0/60\ttwo words\n",
			[]HistoryEntry{{1, 0x50, "one"}, {3, 0x60, "two words"}}, false},
		{"no reason", "1\t0/50\n", []HistoryEntry{{1, 0x50, ""}}, false},
		{"broken position", "1\t050\tx", nil, true},
		{"broken timeline", "a\t0/50\tx", nil, true},
		{"timelines must increase", "2\t0/50\tx\n2\t0/60\tx\n", nil, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, err := ParseHistory(tt.text)
			if (err != nil) != tt.wantErr || !reflect.DeepEqual(got, tt.want) {
				t.Errorf("ParseHistory(%q) = %v, %v, want %v", tt.text, got, err, tt.want)
			}
		})
	}
}

func FuzzParseHistory(f *testing.F) {
	f.Add("1\t0/5000090\tno recovery target specified\n2\t0/6000000\tx\n")
	f.Fuzz(func(t *testing.T, text string) {
		entries, err := ParseHistory(text)
		if err != nil {
			return
		}
		for i := 1; i < len(entries); i++ {
			if entries[i].TimelineID <= entries[i-1].TimelineID {
				t.Errorf("ParseHistory(%q): timelines don't increase: %v", text, entries)
			}
		}
	})
}

func TestDiverged(t *testing.T) {
	at := func(timeline uint64, pos LSN, history ...HistoryEntry) Branch {
		return Branch{Timeline: timeline, Position: pos, History: history}
	}
	left := func(timeline uint64, pos LSN) HistoryEntry {
		return HistoryEntry{TimelineID: timeline, SwitchPoint: pos}
	}
	tests := []struct {
		name          string
		followed, own Branch
		want          bool
	}{
		{"followed is on an older timeline", at(1, 100), at(2, 50, left(1, 40)), true},
		{"both on timeline 1", at(1, 100), at(1, 200), false},
		{"same timeline, left the former at the same point", at(2, 100, left(1, 40)), at(2, 100, left(1, 40)), false},
		{"same timeline, left the former at different points", at(2, 100, left(1, 40)), at(2, 100, left(1, 41)), true},
		{"same timeline, own history unknown", at(2, 100, left(1, 40)), at(2, 100), false},
		{"same timeline, followed's history unknown", at(2, 100), at(2, 100, left(1, 40)), false},
		{"own is before the fork", at(2, 100, left(1, 40)), at(1, 39), false},
		{"own is at the fork", at(2, 100, left(1, 40)), at(1, 40), false},
		{"own is past the fork", at(2, 100, left(1, 40)), at(1, 41), true},
		{"own is past the fork, two timelines ago", at(3, 100, left(1, 40), left(2, 60)), at(1, 41), true},
		{"own's timeline was skipped in the followed history", at(3, 100, left(1, 40)), at(2, 70, left(1, 40)), true},
		{"own's timeline was skipped between two others", at(4, 100, left(1, 40), left(3, 60)), at(2, 70, left(1, 40)), true},
		{"own's timeline is older than the known history", at(7, 100, left(5, 40), left(6, 60)), at(2, 70, left(1, 10)),
			false},
		{"own is past the fork, six timelines ago",
			at(7, 100, left(1, 10), left(2, 20), left(3, 30), left(4, 40), left(5, 50), left(6, 60)), at(1, 11), true},
		{"an earlier timeline was left at different points", at(4, 100, left(1, 40), left(2, 50), left(3, 60)),
			at(3, 55, left(1, 41), left(2, 50)), true},
		{"same timeline, reached by different ones", at(4, 100, left(1, 40), left(2, 50)),
			at(4, 100, left(1, 40), left(3, 60)), true},
		{"own is past the promotion, but before the fork of a timeline that was never reached",
			at(3, 100, left(1, 60), left(2, 40)), at(1, 41), true},
		{"own is before that promotion", at(3, 100, left(1, 60), left(2, 40)), at(1, 40), false},
		{"both have that history", at(3, 100, left(1, 60), left(2, 40)), at(3, 90, left(1, 60), left(2, 40)), false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := Diverged(tt.followed, tt.own); got != tt.want {
				t.Errorf("Diverged(%v, %v) = %t, want %t", tt.followed, tt.own, got, tt.want)
			}
		})
	}
}

// The server was promoted at 40 on timeline 2, while its recovery target was timeline 3, which begins at 60.
func TestBranchWhoseParentWasNeverReached(t *testing.T) {
	b := Branch{Timeline: 4, Position: 100, History: []HistoryEntry{
		{TimelineID: 1, SwitchPoint: 20}, {TimelineID: 2, SwitchPoint: 60}, {TimelineID: 3, SwitchPoint: 40},
	}}
	for timeline, want := range map[uint64]LSN{1: 20, 2: 40, 3: 40, 4: 100} {
		if got := b.End(timeline); got != want {
			t.Errorf("End(%d) = %s, want %s", timeline, got, want)
		}
	}
	for position, want := range map[LSN]uint64{19: 1, 20: 2, 39: 2, 40: 4, 60: 4} {
		if got := b.TimelineAt(position); got != want {
			t.Errorf("TimelineAt(%s) = %d, want %d", position, got, want)
		}
	}
}

func TestCommonEnd(t *testing.T) {
	second := Branch{Timeline: 2, Position: 900, History: []HistoryEntry{{TimelineID: 1, SwitchPoint: 500}}}
	sibling := Branch{Timeline: 3, Position: 800, History: []HistoryEntry{{TimelineID: 1, SwitchPoint: 300}}}
	for _, tt := range []struct {
		name string
		a, b Branch
		want LSN
	}{
		{"past the fork", Branch{Timeline: 1, Position: 700}, second, 500},
		{"before the fork", Branch{Timeline: 1, Position: 400}, second, 400},
		{"the other has forked earlier", second, sibling, 300},
		{"the other has forked later", sibling, second, 300},
		{"no history", Branch{Timeline: 2, Position: 900}, sibling, 0},
	} {
		if got := CommonEnd(tt.a, tt.b); got != tt.want {
			t.Errorf("%s: CommonEnd() = %d, want %d", tt.name, got, tt.want)
		}
	}
}
