package reconcile

import (
	"slices"
	"strings"
)

// everywhere are the addresses by which an instance listens at all of its machine's.
var everywhere = []string{"*", "0.0.0.0", "::"}

// listensElsewhere reports whether the instance runs where the cluster doesn't look for it.
// It has outlived a keeper with another address or port, as one that was killed, or that was
// stopped during a pause. Clients and standbys don't reach it, nor does its own keeper by
// another port. So it is restarted whatever else a restart waits for. Where they reach it
// all the same, the changed setting waits for a restart like others.
func (in Input) listensElsewhere() bool {
	s := in.Seen
	if s.Port == "" || in.Paused || in.Own.Restarted { // the last one: it would not help
		return false
	}
	if s.Port != in.Own.Port {
		return true
	}
	return s.Address != in.Own.AdvertiseAddress && !slices.Contains(everywhere, s.Address) &&
		!slices.ContainsFunc(strings.Split(in.Own.ListenAddress, ","), func(a string) bool { return strings.EqualFold(strings.TrimSpace(a), s.Address) })
}
