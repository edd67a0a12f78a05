package proxy

import (
	"maps"
	"slices"
	"sync/atomic"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/proxy/relay"
	"stolon/internal/proxy/routing"
)

// ReplicaOptions configure the read-only port.
type ReplicaOptions struct {
	Port     string // "" for none
	MaxLag   uint64 // in bytes
	Zone     string // the zone whose standbys are preferred; "" for none
	Fallback bool   // clients get the master while no standby is usable
}

// standbySelector chooses the standbys of the read-only port. router.mu guards it.
type standbySelector struct {
	opts   ReplicaOptions
	relay  *relay.Relay
	checks *checkSchedule
	clock  mono.Clock
	log    *zap.Logger

	keepers map[string]cluster.KeeperInfo // the keepers' latest reports
	usable  []routing.Standby

	closed atomic.Int64 // counts the sessions of standbys that were no longer usable; it needs no lock
}

// withNewClients returns the keepers whose standbys get new clients.
func (s *standbySelector) withNewClients() (keepers []string) {
	for _, standby := range s.usable {
		if standby.GetsNewClients {
			keepers = append(keepers, standby.Keeper)
		}
	}
	return keepers
}

// withLastInfos returns the current infos, and the previous info of each keeper of cd that has no current one. An info
// also expires in a store outage, so only the cluster data says that a standby has failed. cd may be nil.
func withLastInfos(
	current, previous map[string]cluster.KeeperInfo, cd *cluster.ClusterData,
) map[string]cluster.KeeperInfo {
	infos := map[string]cluster.KeeperInfo{}
	for uid, info := range previous {
		if cd != nil && cd.Keepers[uid] != nil {
			infos[uid] = info
		}
	}
	maps.Copy(infos, current)
	return infos
}

// apply gives the relay the usable standbys of cd, which may be nil. When the call returns, all other standbys have
// lost their sessions.
func (s *standbySelector) apply(cd *cluster.ClusterData) {
	before, previous := s.withNewClients(), s.usable
	s.usable = routing.Standbys(cd, s.keepers, s.opts.MaxLag, s.usable, s.clock())

	var targets []relay.Standby
	for _, standby := range s.usable {
		target := relay.Standby{Address: standby.Address}
		switch {
		case !standby.GetsNewClients:
			target.Preference = relay.Never
		case s.opts.Zone != "" && standby.Zone != s.opts.Zone:
			target.Preference = relay.Remote
		}
		targets = append(targets, target)
	}
	reset := s.relay.SetStandbys(targets)
	for _, standby := range previous {
		if sessions := reset[standby.Address]; sessions > 0 {
			s.recordClosed(standby, sessions)
		}
	}

	if after := s.withNewClients(); !slices.Equal(before, after) {
		s.log.Info("the standbys of the read-only port have changed", zap.Strings("keepers", after))
		s.checks.requestForStatus()
	}
}

// recordClosed logs and counts the sessions that a standby has lost.
func (s *standbySelector) recordClosed(standby routing.Standby, sessions int) {
	why := "the standby has failed, was promoted or removed, or would give wrong results"
	if standby.Lag > s.opts.MaxLag {
		why = "the standby lags by more than --replica-max-lag, and is paused, disconnected or has failed"
	}
	s.closed.Add(int64(sessions))
	s.log.Warn("closed sessions of the read-only port", zap.String("keeper", standby.Keeper),
		zap.Int("sessions", sessions), zap.String("why", why), zap.Uint64("lagBytes", standby.Lag))
}
