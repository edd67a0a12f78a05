package execute

import (
	"testing"

	"stolon/internal/postgresql"
)

func TestPlanSpace(t *testing.T) {
	const mb = 1000 * 1000
	space := func(needed, free uint64) postgresql.Space {
		return postgresql.Space{Path: "/d", Needed: needed * mb, Free: free * mb, Current: 5 * mb}
	}
	estimated := func(s postgresql.Space) postgresql.Space {
		s.Estimated = true
		return s
	}
	withAsides := space(10, 4)
	withAsides.Asides = []postgresql.AsideSize{
		{Name: "postgres.aside", Bytes: 8 * mb},
		{Name: "postgres.aside.3", Bytes: mb},
	}
	const tooLarge = "no space for a base backup: it needs 10.0 MB beside the old data, and /d has "

	for _, tt := range []struct {
		name            string
		space           postgresql.Space
		mayRemove       bool
		rewindable      bool
		wantRemoveFirst bool
		wantErr         string
	}{
		{name: "overridden without old data", space: postgresql.Space{Needed: 10, Free: 4}, mayRemove: true},
		{name: "fits beside the old data", space: space(10, 10)},
		{name: "fits beside removable old data", space: space(10, 10), mayRemove: true},
		{
			name: "old data must be kept", space: space(10, 9),
			wantErr: tooLarge + "9.0 MB free; free some space there, or start the keeper with --resync-without-aside, " +
				"which removes the old data (5.0 MB) before the base backup",
		},
		{name: "fits in place of the old data", space: space(10, 5), mayRemove: true, wantRemoveFirst: true},
		{
			name: "data that was set aside is not free space", space: withAsides, mayRemove: true,
			wantErr: tooLarge + "4.0 MB free; free some space there, for example by removing data that was set aside, " +
				"unless you need the transactions in it that the cluster may lack: " +
				"postgres.aside (8.0 MB), postgres.aside.3 (1.0 MB)",
		},
		{
			name: "old data is kept while the source may be down", space: estimated(space(5, 4)), mayRemove: true,
			wantErr: "no space for a base backup: /d has 4.0 MB free, less than the old data takes (5.0 MB), " +
				"and nothing is removed while the superuser cannot query the source",
		},
		{
			name: "the old data could be rewound", space: space(10, 4), rewindable: true,
			wantErr: tooLarge + "4.0 MB free; free some space there, or set usePgrewind in the cluster spec, " +
				"which needs no second copy, but discards the diverged commits that only the old data has",
		},
		{name: "the estimate fits", space: estimated(space(5, 5)), mayRemove: true},
		{
			name: "does not fit at all", space: space(10, 4), mayRemove: true,
			wantErr: tooLarge + "4.0 MB free; free some space there",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			removeFirst, err := planSpace(tt.space, tt.mayRemove, tt.rewindable)
			gotErr := ""
			if err != nil {
				gotErr = err.Error()
			}
			if removeFirst != tt.wantRemoveFirst || gotErr != tt.wantErr {
				t.Errorf("planSpace() = %t, %q, want %t, %q", removeFirst, gotErr, tt.wantRemoveFirst, tt.wantErr)
			}
		})
	}
}
