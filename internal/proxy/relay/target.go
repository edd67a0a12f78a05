package relay

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/mono"
	"stolon/internal/proxy/fence"
)

// standbyDialTimeout bounds a client's attempt to connect to one standby. It allows for one retransmission of the SYN.
const standbyDialTimeout = 1500 * time.Millisecond

// target is a server to which clients are forwarded, until its route is fenced.
type target struct {
	route      *fence.Route
	server     *Server
	role       serverRole
	preference Preference // guarded by Relay.mu

	drain     atomic.Int32 // a drainStage
	lastLogin atomic.Int64 // the mono.Time at which the last login began
}

// Standby is a server for the clients of the read-only port.
type Standby struct {
	Address    string
	Preference Preference
}

// Preference says when a standby gets new clients.
type Preference int

// The preferences, best first.
const (
	Local  Preference = iota // the standby gets new clients while it is healthy
	Remote                   // the standby gets new clients while no Local one is healthy
	Never                    // the standby only keeps its sessions
)

func (r *Relay) newTarget(route *fence.Route, role serverRole) *target {
	o := serverOptions{
		Address:        route.Address,
		Role:           role,
		Done:           route.Done(),
		Probers:        &r.group,
		Clock:          r.opts.Clock,
		Dial:           r.opts.DialStandby,
		HoldTimeout:    r.opts.HoldTimeout,
		OnChange:       r.changed.notify,
		OnStatusChange: func() {},
		OnDialError:    func() {},
		Log:            r.opts.Log,
	}
	if role == masterRole {
		o.Dial = r.opts.Dial
		o.OnStatusChange = r.opts.OnStatusChange
		o.OnDialError = r.opts.OnDialError
	}
	return &target{route: route, server: newServer(o), role: role}
}

// SetStandbys sets the servers for the read-only port, and resets the sessions with all other standbys.
//
// It returns the number of sessions that it has reset, by the address of their standby.
func (r *Relay) SetStandbys(standbys []Standby) map[string]int {
	r.mu.Lock()
	changed := !slices.Equal(r.wanted, standbys)
	r.wanted = standbys
	previous := r.standbys
	r.openStandbysLocked()
	current := r.standbys
	r.mu.Unlock()

	reset := map[string]int{}
	for _, t := range previous {
		if !slices.Contains(current, t) {
			reset[t.route.Address] += t.route.Members()
			t.route.Fence()
		}
	}
	if changed {
		r.changed.notify()
	}
	return reset
}

// openStandbysLocked replaces r.standbys by an open target for each of r.wanted.
func (r *Relay) openStandbysLocked() {
	var open []*target
	for _, standby := range r.wanted {
		i := slices.IndexFunc(r.standbys, func(t *target) bool {
			return t.route.Address == standby.Address && !t.route.Fenced()
		})
		var t *target
		if i >= 0 {
			t = r.standbys[i]
		} else {
			t = r.newTarget(r.gate.OpenStandby(standby.Address), standbyRole)
		}
		t.preference = standby.Preference
		open = append(open, t)
	}
	r.standbys = open
}

// masterLocked returns the master, or nil.
func (r *Relay) masterLocked() *target {
	if r.master == nil || r.master.route.Fenced() {
		return nil
	}
	return r.master
}

// chooseLocked returns the server for a new client of the port, or nil and the reason.
func (r *Relay) chooseLocked(p Port, now mono.Time) (t *target, reason string) {
	master := r.masterLocked()
	if master == nil {
		return nil, reasonNoMaster
	}
	if p == ReadOnlyPort {
		if standbys := r.preferredStandbysLocked(); len(standbys) > 0 {
			bySessions := func(a, b *target) int { return cmp.Compare(a.route.Members(), b.route.Members()) }
			return slices.MinFunc(standbys, bySessions), ""
		}
		if !r.opts.FallBackToMaster {
			return nil, reasonNoStandby
		}
	}
	if reason := master.server.Unavailable(now); reason != "" {
		return nil, reason
	}
	return master, ""
}

// preferredStandbysLocked returns the healthy standbys with the best preference.
func (r *Relay) preferredStandbysLocked() []*target {
	for _, preference := range []Preference{Local, Remote} {
		var standbys []*target
		for _, t := range r.standbys {
			if t.preference == preference && !t.route.Fenced() && t.server.Healthy() {
				standbys = append(standbys, t)
			}
		}
		if len(standbys) > 0 {
			return standbys
		}
	}
	return nil
}

// Candidates returns the addresses of the servers to which a new client of the port may be forwarded. It disregards
// Options.FallBackToMaster. If there is no such server, it returns the reason.
func (r *Relay) Candidates(p Port) (addresses []string, reason string) {
	hasLease := r.HasLease()
	now := r.opts.Clock()
	r.mu.Lock()
	defer r.mu.Unlock()

	master := r.masterLocked()
	switch {
	case master == nil:
		return nil, reasonNoMaster
	case !hasLease:
		return nil, reasonNoLease
	case p == MasterPort:
		if master.server.Fault() == Refused {
			return nil, master.server.NotReachable()
		}
		if reason := master.server.Unavailable(now); reason != "" {
			return nil, reason
		}
		return []string{master.route.Address}, ""
	}

	for _, t := range r.preferredStandbysLocked() {
		addresses = append(addresses, t.route.Address)
	}
	if len(addresses) == 0 {
		return nil, reasonNoStandby
	}
	return addresses, ""
}

// targetsOf returns the servers on which clients of the port may have sessions.
func (r *Relay) targetsOf(p Port) (targets []*target) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if p == ReadOnlyPort {
		targets = slices.Clone(r.standbys)
	}
	if p == MasterPort || r.opts.FallBackToMaster {
		targets = append(targets, r.masterLocked())
	}
	return slices.DeleteFunc(targets, func(t *target) bool { return t == nil || t.route.Members() == 0 })
}

// deliverCancelRequest sends the packet, and waits until the server has acted on it and closed the
// connection. Clients wait for that before their next query, which the request could otherwise cancel.
func (t *target) deliverCancelRequest(ctx context.Context, packet []byte) {
	ctx, cancel := context.WithTimeout(ctx, cancelTimeout)
	defer cancel()

	conn, err := t.server.Dial(ctx)
	if err != nil {
		return
	}
	member := &cancelConn{socket: connSocket{conn: conn}, route: t.route}
	if !t.route.Join(member) {
		member.socket.reset()
		return
	}
	defer member.Reset()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	if !t.route.MayForward() {
		return
	}
	if _, err := conn.Write(packet); err == nil {
		_, _ = conn.Read(make([]byte, 1))
	}
}

// cancelConn is the connection of a cancel request, which a fence ends like a session.
type cancelConn struct {
	socket connSocket
	route  *fence.Route
	once   sync.Once
}

// Reset implements fence.Member.
func (c *cancelConn) Reset() {
	c.once.Do(func() {
		c.socket.reset()
		c.route.Leave(c)
	})
}

// masterServer returns what is known about the master, or nil if there is none.
func (r *Relay) masterServer() *Server {
	r.mu.Lock()
	defer r.mu.Unlock()

	if master := r.masterLocked(); master != nil {
		return master.server
	}
	return nil
}

// TargetStatus returns why new connections to the master fail, and how long ago it last accepted a
// connection or sent a byte: 0 if it has done neither since it became the target.
func (r *Relay) TargetStatus() (fault Fault, sinceAlive time.Duration) {
	if master := r.masterServer(); master != nil {
		return master.Status()
	}
	return NoFault, 0
}

// LastAnswered returns Server.LastAnswered of the master, or 0 if there is none.
func (r *Relay) LastAnswered() mono.Time {
	if master := r.masterServer(); master != nil {
		return master.LastAnswered()
	}
	return 0
}

// ReceivedUntil returns a time by which all data had arrived that the relay has forwarded from any master, on any
// session (protocol.md S26). Unlike LastAnswered, it outlasts a fence, and counts data that no request has preceded.
func (r *Relay) ReceivedUntil() mono.Time {
	return mono.Time(r.lastReceived.Load()).Add(receivedResolution)
}
