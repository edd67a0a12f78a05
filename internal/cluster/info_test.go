package cluster

import (
	"encoding/json"
	"testing"

	"stolon/internal/event"
)

// During a rolling upgrade, a sentinel that can't decode a heartbeat considers its keeper dead.
func TestEarlierVersionsDecodeInfosWithProblems(t *testing.T) {
	problem := event.DiskFails.Problem("k1", "/wal")
	for _, info := range []any{
		KeeperInfo{UID: "k1", Refuses: &problem, Problems: []event.Problem{problem}},
		SentinelInfo{UID: "s1", Problems: []event.Problem{problem}},
	} {
		var earlier struct {
			Refuses  string   `json:"refuses"`
			Problems []string `json:"problems"`
		}
		if err := json.Unmarshal(mustMarshal(info), &earlier); err != nil {
			t.Errorf("an earlier version can't decode a %T: %v", info, err)
		}
	}
}

func TestInfosOfEarlierVersionsWithProblemsAreDecoded(t *testing.T) {
	const stored = `{"uid":"k1","refuses":"no data","problems":["no login"],"problemCodes":["no-login"]}`

	for _, info := range []any{&KeeperInfo{}, &SentinelInfo{}} {
		if err := json.Unmarshal([]byte(stored), info); err != nil {
			t.Errorf("decode a %T: %v", info, err)
		}
	}
}
