package store_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// electLeader creates the cluster "uid" and returns its leading sentinel "s1".
func electLeader(t *testing.T, c *store.Client) *store.Candidate {
	t.Helper()
	put(t, c, c.Raw().ClusterDataKey(), string(store.Encode(cluster.New("uid", &cluster.Spec{}, time.Time{}))))
	leader, err := c.JoinElection(t.Context(), "s1", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	<-leader.Elected()
	return leader
}

func readState(t *testing.T, c *store.Client) *store.State {
	t.Helper()
	st, err := c.State(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return st
}

func TestSwitchoverRecordEndsWithLeaderSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := client(nil)
		leader := electLeader(t, c)
		st := readState(t, c)
		records := cluster.Records{Switchover: &cluster.Switchover{ID: "1"},
			Election: &cluster.ElectionRecord{DB: "db"}}
		if err := leader.Commit(t.Context(), st, store.Decision{Data: st.Data, Records: records}); err != nil {
			t.Fatal(err)
		}
		if got := readState(t, c).Records; !got.Equal(records) {
			t.Fatalf("records = %+v, want %+v", got, records)
		}

		if err := leader.Resign(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := readState(t, c); got.Switchover != nil || got.Election == nil {
			t.Errorf("after the session: switchover = %v, election = %v, want only the latter", got.Switchover, got.Election)
		}
	})
}

func TestWritesOfCandidateAreConditional(t *testing.T) {
	changes := map[string]func(*testing.T, *store.Client){
		"deposed": func(t *testing.T, c *store.Client) {
			if err := c.DeposeSentinel(t.Context(), "s1"); err != nil {
				t.Fatal(err)
			}
		},
		"cluster data changed": func(t *testing.T, c *store.Client) { put(t, c, c.Raw().ClusterDataKey(), "null") },
	}
	for name, change := range changes {
		synctest.Test(t, func(t *testing.T) {
			c := client(nil)
			leader := electLeader(t, c)
			st := readState(t, c)
			change(t, c)

			for write, err := range map[string]error{
				"Commit":      leader.Commit(t.Context(), st, store.Decision{Data: st.Data}),
				"SaveHistory": leader.SaveHistory(t.Context(), st, cluster.History{}),
			} {
				if !errors.Is(err, store.ErrConflict) && !errors.Is(err, store.ErrLeaseLost) {
					t.Errorf("%s: %s() = %v, want a conflict or a lost lease", name, write, err)
				}
			}
		})
	}
}

func TestLeaderDoesNotDeleteANewerOperation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := client(nil)
		leader := electLeader(t, c)
		key := c.Raw().OperationKey(cluster.OpSwitchover)
		put(t, c, key, `{"id": "1", "kind": "switchover"}`)
		st := readState(t, c)
		put(t, c, key, `{"id": "2", "kind": "switchover"}`)

		if err := leader.Commit(t.Context(), st, store.Decision{Data: st.Data}); !errors.Is(err, store.ErrConflict) {
			t.Errorf("Commit() = %v, want a conflict", err)
		}
	})
}
