package bugs

import (
	"context"
	"encoding/json"
	"net"
	"sync/atomic"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/tests/sim/world"
)

// editedConn changes the messages of a connection to a peer port. Each read and write has one message.
type editedConn struct {
	net.Conn
	request  func(*cluster.GrantRequest)
	response func(*cluster.GrantResponse)
}

func (c editedConn) Write(b []byte) (int, error) {
	_, err := c.Conn.Write(editMessage(b, c.request))
	return len(b), err
}

func (c editedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return copy(b, editMessage(b[:n], c.response)), err
}

func editMessage[T any](line []byte, edit func(*T)) []byte {
	var message T
	if edit == nil || json.Unmarshal(line, &message) != nil {
		return line
	}
	edit(&message)
	edited, _ := json.Marshal(message) // it was decoded from JSON
	return append(edited, '\n')
}

// editPeerMessages applies the functions of edits to all connections to peer ports.
func editPeerMessages(edits editedConn) Injection {
	return func(_ *world.Process, deps *world.Dependencies) {
		dial := deps.DialPeer
		deps.DialPeer = func(ctx context.Context, to cluster.Peer) (net.Conn, error) {
			conn, err := dial(ctx, to)
			if err != nil {
				return nil, err
			}
			return editedConn{conn, edits.request, edits.response}, nil
		}
	}
}

func grantAnything(response *cluster.GrantResponse) {
	response.Granted, response.WhyWithheld = true, ""
}

// claimFirstEpoch makes any published epoch release the grant.
func claimFirstEpoch(request *cluster.GrantRequest) { request.Epoch = 0 }

// acceptAnyPeer doesn't verify fingerprints.
func acceptAnyPeer(_ *world.Process, deps *world.Dependencies) {
	dial := deps.DialPeer
	deps.DialPeer = func(ctx context.Context, to cluster.Peer) (net.Conn, error) {
		to.Fingerprint = world.AnyFingerprint
		return dial(ctx, to)
	}
}

// backdateStart makes a keeper believe that it has started a lease ago.
func backdateStart(p *world.Process, deps *world.Dependencies) {
	started := time.Now()
	advanceClock(p, deps, func() bool { return time.Now().After(started) })
}

// skipWaitWhenElected ends all waits of a keeper at its first election.
func skipWaitWhenElected(p *world.Process, deps *world.Dependencies) {
	advanceClock(p, deps, func() bool { return p.World.MasterKeeper() == p.Name })
}

// advanceClock sets a keeper's clock forward by a lease, once due has returned true.
func advanceClock(p *world.Process, deps *world.Dependencies, due func() bool) {
	if p.Kind != world.Keeper {
		return
	}
	clock, offset := deps.Clock, new(atomic.Int64)
	deps.Clock = func() mono.Time {
		if due() {
			offset.Store(int64(cluster.GrantWait))
		}
		return clock().Add(time.Duration(offset.Load()))
	}
}
