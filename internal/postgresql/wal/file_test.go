package wal

import "testing"

func TestParseFile(t *testing.T) {
	const segment = "000000020000000100000003"
	const start, end = 0x1_0300_0000, 0x1_0400_0000
	for _, want := range []File{
		{segment, Segment, 2, start, end},
		{segment + ".partial", Partial, 2, start, end},
		{segment + ".00000028.backup", BackupHistory, 2, start, end},
		{"0000000A.history", TimelineHistory, 10, 0, 0},
	} {
		if got, ok := ParseFile(want.Name, 16<<20); !ok || got != want {
			t.Errorf("ParseFile(%q) = %+v, %t, want %+v", want.Name, got, ok, want)
		}
	}
	for _, name := range []string{"archive_status", "xlogtemp.12", "2.history", "x.history", segment + ".ready"} {
		if got, ok := ParseFile(name, 16<<20); ok {
			t.Errorf("ParseFile(%q) = %+v, want no file", name, got)
		}
	}
}
