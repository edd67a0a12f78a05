package upgrade

import (
	"slices"
	"strings"
	"testing"

	"stolon/internal/postgresql"
)

func TestUpgradeNotesNameOnlyWhatIsLost(t *testing.T) {
	own := postgresql.UpgradeFacts{
		PhysicalSlots: []string{"stolon_db1"}, Receivers: map[string]string{"stolon_db1": "10.0.0.2"},
	}
	others := postgresql.UpgradeFacts{
		LogicalSlots: []string{"logical"}, Subscriptions: []string{"sub"},
		PhysicalSlots: []string{"stolon_db1", "stolon_extra"}, Receivers: map[string]string{"stolon_far": "10.1.0.1"},
	}
	for name, test := range map[string]struct {
		from   int
		master bool
		facts  postgresql.UpgradeFacts
		want   []string // parts of the notes
	}{
		"the cluster's own replication": {15, true, own, nil},
		"from 15": {15, true, others, []string{
			"drops these logical slots", ": sub", "physical slots: stolon_extra", ": stolon_far from 10.1.0.1",
		}},
		"from 17": {17, true, others, []string{"keeps these logical slots", ": stolon_extra", ": stolon_far"}},
		"a standby of 17": {
			17, false, postgresql.UpgradeFacts{LogicalSlots: []string{"logical"}}, []string{"drops these logical slots"},
		},
	} {
		o := postgresql.UpgradeOptions{From: test.from, To: 18, Master: test.master, DBs: []string{"db0", "db1"}}
		if got := upgradeNotes(o, test.facts); !slices.EqualFunc(got, test.want, strings.Contains) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
