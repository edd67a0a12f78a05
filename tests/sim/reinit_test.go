package sim

import (
	"errors"
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

func init() {
	some := map[string]int{"mixed": 12, "crashes": 12, "partitions": 12, "ambushes": 12, "slow proxies": 12, "calm": 12}
	faults = append(faults, fault{reinits, some, (*nemesis).reinit})
}

// reinit has a standby's data copied anew, as stolonctl does, and withdraws the request after
// a while.
func (n *nemesis) reinit() (func(), time.Duration) {
	s, cd := n.s, n.s.truth.clusterData()
	names := s.names("keeper")
	keeper, stays := names[n.dice.intN(len(names))], n.dice.between(time.Millisecond, 30*time.Second)
	if cd == nil || cd.DBOf(keeper) == nil {
		return nil, 0
	}
	db := cd.DBOf(keeper)
	req := cluster.Operation{ID: fmt.Sprintf("%08x", uint32(n.dice.next())), Kind: cluster.OpReinit, Target: cd.TargetOf(db), Args: cluster.OperationArgs{LastStandby: stays < 5*time.Second}}
	c := s.server.Client("operator", nil)
	submission, err := store.NewClient(c, "sim", "c").Submit(s.over, req)
	if req.Args.LastStandby {
		s.truth.giveUp(db.UID)
	}
	s.trace("operator: reinit %s of %s (%s) for %s: %v", req.ID, keeper, db.UID, stays, err)
	if err != nil {
		_ = c.Close()
		if !errors.Is(err, store.ErrInProgress) {
			s.truth.fail("operator: reinit: %v", err)
		}
		return nil, 0
	}
	return func() {
		_ = submission.Withdraw()
		_ = c.Close()
	}, stays
}
