package status

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// certificateProblems reports each certificate that has expired or soon will, once with all processes that use it.
func certificateProblems(b *builder) []event.Problem {
	var expiring []cluster.Certificate
	users := map[cluster.Certificate][]string{}
	add := func(kind ProcessKind, uid string, s cluster.Dependencies) {
		for _, c := range s.Certificates {
			if b.Now.Before(c.RenewalDue) {
				continue
			}
			if users[c] == nil {
				expiring = append(expiring, c)
			}
			users[c] = append(users[c], string(kind)+" "+uid)
		}
	}
	for _, uid := range cluster.SortedKeys(b.Keepers) {
		add(KindKeeper, uid, b.Keepers[uid].Dependencies)
	}
	for _, uid := range cluster.SortedKeys(b.Sentinels) {
		add(KindSentinel, uid, b.Sentinels[uid].Dependencies)
	}
	for _, uid := range cluster.SortedKeys(b.Proxies) {
		add(KindProxy, uid, b.Proxies[uid].Dependencies)
	}
	slices.SortStableFunc(expiring, func(x, y cluster.Certificate) int { return x.Expires.Compare(y.Expires) })

	var problems []event.Problem
	for _, c := range expiring {
		left := c.Expires.Sub(b.Now)
		p := event.CertificateExpires.Problem(c.Source, commaList(users[c]), "expires in "+FormatDuration(left))
		if left <= 0 {
			p = event.CertificateExpires.Problem(c.Source, commaList(users[c]), "expired "+FormatDuration(-left)+" ago")
			p.Severity = event.Critical
		}
		problems = append(problems, p)
	}
	return problems
}

// storeMemberProblems reports the members of the store that the leading sentinel can't reach.
func storeMemberProblems(b *builder) []event.Problem {
	s := b.Sentinels[b.Leader].Dependencies
	if len(s.UnreachableVoters) == 0 {
		return nil
	}
	return []event.Problem{unreachableMembers(s.StoreVoters, s.UnreachableVoters)}
}
