package execute

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

const (
	ownAddress  = "elected:5432"
	ownPosition = wal.LSN(100)
	deadline    = 15 * time.Second
)

// fakePeer is another standby. Its zero value answers, and sends its WAL at once.
type fakePeer struct {
	name         string
	position     wal.LSN
	upstream     string
	streamsUntil time.Duration // it receives a byte per millisecond from the old master until then
	err          error         // of every inspection
	frozen       bool
	diverged     bool
	sendsNothing bool
}

// fakeInstance is an elected standby at ownPosition.
type fakeInstance struct {
	start        time.Time
	peers        []fakePeer
	position     wal.LSN
	replaysUntil time.Duration // it streams from no peer before that
	source       *fakePeer
	streamedFrom []string
}

func (f *fakeInstance) peer(source postgresql.Source) *fakePeer {
	return &f.peers[slices.IndexFunc(f.peers, func(p fakePeer) bool { return p.name == source.Host })]
}

func (f *fakeInstance) end(p *fakePeer) wal.LSN {
	return p.position + wal.LSN(min(time.Since(f.start), p.streamsUntil).Milliseconds())
}

func (f *fakeInstance) Sample(ctx context.Context) (postgresql.Sample, error) {
	awaitsWAL := time.Since(f.start) >= f.replaysUntil
	if awaitsWAL && f.source != nil && !f.source.sendsNothing {
		f.position = f.end(f.source)
	}
	return postgresql.Sample{Position: f.position, AwaitsWAL: awaitsWAL}, ctx.Err()
}

func (f *fakeInstance) InspectPeer(ctx context.Context, source postgresql.Source) (postgresql.PeerState, error) {
	p := f.peer(source)
	if p.frozen {
		<-ctx.Done()
	}
	state := postgresql.PeerState{Position: f.end(p), Upstream: p.upstream}
	if time.Since(f.start) < p.streamsUntil {
		state.Upstream = "old:5432"
	}
	return state, errors.Join(p.err, ctx.Err())
}

func (f *fakeInstance) WakeRecovery(context.Context) error { return nil }

func (f *fakeInstance) IsPrefixOf(_ context.Context, source postgresql.Source, _ postgresql.Sample) (bool, error) {
	return !f.peer(source).diverged, nil
}

func TestCatchUp(t *testing.T) {
	const soon = 100 * time.Millisecond
	for name, tt := range map[string]struct {
		peers        []fakePeer
		replaysUntil time.Duration
		wantSources  []string
		wantPosition wal.LSN
		wantWithin   time.Duration
	}{
		"no peer is ahead": {
			peers:        []fakePeer{{name: "a", position: 100}, {name: "b", position: 50, upstream: ownAddress}},
			wantPosition: 100,
		},
		"only the most advanced peer is used": {
			peers:       []fakePeer{{name: "a", position: 150}, {name: "b", position: 200}},
			wantSources: []string{"b"}, wantPosition: 200, wantWithin: soon,
		},
		"a peer gets ahead after the election": {
			peers:       []fakePeer{{name: "a", position: 50, streamsUntil: 300 * time.Millisecond}},
			wantSources: []string{"a"}, wantPosition: 350, wantWithin: 300*time.Millisecond + soon,
		},
		"a peer never leaves the old master": {
			peers:       []fakePeer{{name: "a", position: 100, streamsUntil: time.Hour}},
			wantSources: []string{"a"}, wantPosition: 1110, wantWithin: peerInspectionTimeout + soon,
		},
		"another history is skipped": {
			peers:       []fakePeer{{name: "a", position: 150}, {name: "b", position: 200, diverged: true}},
			wantSources: []string{"a"}, wantPosition: 150, wantWithin: soon,
		},
		"the next peer replaces one that dies": {
			peers:       []fakePeer{{name: "a", position: 150}, {name: "b", position: 200, sendsNothing: true}},
			wantSources: []string{"b", "a"}, wantPosition: 150, wantWithin: peerStallTimeout + soon,
		},
		"a dead peer is not waited for": {
			peers:        []fakePeer{{name: "a", position: 200, err: syscall.ECONNREFUSED}},
			wantPosition: 100,
		},
		"a frozen peer doesn't hide another one": {
			peers:       []fakePeer{{name: "a", position: 200, frozen: true}, {name: "b", position: 150}},
			wantSources: []string{"b"}, wantPosition: 150, wantWithin: peerInspectionTimeout + soon,
		},
		"a long replay is not a stall": {
			peers: []fakePeer{{name: "a", position: 200}}, replaysUntil: 5 * time.Second,
			wantSources: []string{"a"}, wantPosition: 200, wantWithin: 5*time.Second + soon,
		},
		"an endless replay times out": {
			peers: []fakePeer{{name: "a", position: 200}}, replaysUntil: time.Hour,
			wantSources: []string{"a"}, wantPosition: 100, wantWithin: deadline,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fakeInstance{start: time.Now(), peers: tt.peers, position: ownPosition}
				f.replaysUntil = tt.replaysUntil
				var peers []catchUpPeer
				for _, p := range f.peers {
					db := &cluster.DB{UID: p.name, Spec: &cluster.DBSpec{}}
					peers = append(peers, catchUpPeer{db: db, source: postgresql.Source{Host: p.name}})
				}
				elapsed := func() time.Duration { return time.Since(f.start) }
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				defer cancel()

				clock := func() mono.Time { return mono.Time(elapsed()) }
				var fetched []string
				standby := electedStandby{
					sql: f, process: f, address: ownAddress, clock: clock, log: zap.NewNop(),
					streamFrom: func(_ context.Context, peer *cluster.DB) error {
						f.source = f.peer(postgresql.Source{Host: peer.UID})
						f.streamedFrom = append(f.streamedFrom, peer.UID)
						return nil
					},
					fetched: func(what string) { fetched = append(fetched, what) },
				}
				standby.catchUp(ctx, ownPosition, peers)

				if !slices.Equal(f.streamedFrom, tt.wantSources) {
					t.Errorf("streamed from %v, want %v", f.streamedFrom, tt.wantSources)
				}
				if f.position != tt.wantPosition {
					t.Errorf("position = %d, want %d", f.position, tt.wantPosition)
				}
				if advanced := tt.wantPosition > ownPosition; advanced != (len(fetched) > 0) {
					t.Errorf("fetched = %v, want a fetch: %t", fetched, advanced)
				}
				if elapsed() > tt.wantWithin {
					t.Errorf("took %s of virtual time, want at most %s", elapsed(), tt.wantWithin)
				}
			})
		})
	}
}
