package servers

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// etcdStatus has the fields of a member's status that identify it and the leader.
type etcdStatus struct {
	Header struct {
		MemberID string `json:"member_id"`
	} `json:"header"`
	Leader string `json:"leader"`
}

// maintenance calls a method of etcd's maintenance API.
func (s *Store) maintenance(method, request string) etcdStatus {
	s.t.Helper()
	resp, err := http.Post(s.Endpoint+"/v3/maintenance/"+method, "application/json", strings.NewReader(request))
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()

	var status etcdStatus
	if err := json.NewDecoder(resp.Body).Decode(&status); err != nil || resp.StatusCode != http.StatusOK {
		s.t.Fatalf("%s at %s: %s, %v", method, s.Endpoint, resp.Status, err)
	}
	return status
}

// EtcdLeader returns the member that is the leader. All members must be running.
func EtcdLeader(t testing.TB, members []*Store) *Store {
	t.Helper()
	for _, m := range members {
		if status := m.maintenance("status", "{}"); status.Leader == status.Header.MemberID {
			return m
		}
	}
	t.Fatal("etcd has no leader")
	return nil
}

// MoveEtcdLeader makes target, which is one of the members, the leader.
func MoveEtcdLeader(t testing.TB, members []*Store, target *Store) {
	t.Helper()
	id := target.maintenance("status", "{}").Header.MemberID
	EtcdLeader(t, members).maintenance("transfer-leadership", fmt.Sprintf(`{"targetID":%q}`, id))
}
