package provision

import (
	"testing"

	"stolon/internal/postgresql"
)

func TestACopyFindsRoom(t *testing.T) {
	const mb = 1000 * 1000
	for _, tt := range []struct {
		name         string
		s            postgresql.Space
		withoutAside bool
		removeFirst  bool
		why          string
	}{
		{"beside the old data", postgresql.Space{Needed: 10 * mb, Free: 10 * mb, Current: 5 * mb}, false, false, ""},
		{"beside it, though it may be removed", postgresql.Space{Needed: 10 * mb, Free: 10 * mb, Current: 5 * mb}, true, false, ""},
		{"not without leave to remove it", postgresql.Space{Path: "/d", Needed: 10 * mb, Free: 9 * mb, Current: 5 * mb}, false, false,
			"not copying: the copy needs 10.0 MB beside the old data, and /d has 9.0 MB free; make room there, or start the keeper with --resync-without-aside, which removes the old data (5.0 MB) before the copy is there"},
		{"in its place", postgresql.Space{Needed: 10 * mb, Free: 5 * mb, Current: 5 * mb}, true, true, ""},
		{"not in the place of what was set aside before", postgresql.Space{Path: "/d", Needed: 10 * mb, Free: 4 * mb, Current: 5 * mb, Asides: []postgresql.AsideSize{{Name: "postgres.aside", Bytes: 8 * mb}, {Name: "postgres.aside.3", Bytes: mb}}}, true, false,
			"not copying: the copy needs 10.0 MB beside the old data, and /d has 4.0 MB free; make room there, as by removing what was set aside before " +
				"and may hold transactions that the cluster has not, if they are not needed: postgres.aside (8.0 MB), postgres.aside.3 (1.0 MB)"},
		{"not in its place while the source may be gone", postgresql.Space{Path: "/d", Needed: 5 * mb, Estimated: true, Free: 4 * mb, Current: 5 * mb}, true, false,
			"not copying: the db to copy does not answer the superuser, so nothing is removed for the copy, and /d has 4.0 MB free, less than the old data takes (5.0 MB)"},
		{"a guess that there is room", postgresql.Space{Needed: 5 * mb, Estimated: true, Free: 5 * mb, Current: 5 * mb}, true, false, ""},
		{"nowhere", postgresql.Space{Path: "/d", Needed: 10 * mb, Free: 4 * mb, Current: 5 * mb}, true, false,
			"not copying: the copy needs 10.0 MB beside the old data, and /d has 4.0 MB free; make room there"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			removeFirst, why := planCopySpace(tt.s, tt.withoutAside)
			if removeFirst != tt.removeFirst || why != tt.why {
				t.Errorf("room(%+v, %t) = %t, %q, want %t, %q", tt.s, tt.withoutAside, removeFirst, why, tt.removeFirst, tt.why)
			}
		})
	}
}
