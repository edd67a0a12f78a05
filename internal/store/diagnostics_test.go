package store

import "testing"

func TestOnlyAMinorityOfMembersCountsAsDown(t *testing.T) {
	members := []Member{{Name: "a"}, {Name: "b"}, {Name: "c", Error: "refused"}}
	doubtFailureOfMajority(members)
	if c := members[2]; c.Error != "refused" || c.Unknown != "" {
		t.Errorf("with one error: got %+v, want c down", members)
	}

	members[1].Error = "refused"
	doubtFailureOfMajority(members)
	for _, m := range members[1:] {
		if m.Error != "" || m.Unknown != "refused" {
			t.Errorf("with two errors: got %+v, want it unknown", m)
		}
	}
}
