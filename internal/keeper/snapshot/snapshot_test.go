package snapshot

import "testing"

func TestDataIsAPrimarysFromWhenItsPromotionIsRecorded(t *testing.T) {
	var s Snapshot
	s.Stored.DB.UID, s.Stored.Followed.Standby = "db1", true
	if !s.HasPrimaryData() {
		t.Error("data that was not inspected counts as a standby's")
	}
	s.Instance.StandbySignal = true
	if s.HasPrimaryData() {
		t.Error("a standby's data counts as a primary's")
	}
	s.Stored.Followed.Standby = false
	if !s.HasPrimaryData() {
		t.Error("data that is being promoted counts as a standby's")
	}
}
