package status

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// eachDaemon calls visit with the dependencies of every keeper, sentinel and proxy that has a heartbeat.
func eachDaemon(
	keepers map[string]cluster.KeeperInfo, sentinels map[string]cluster.SentinelInfo,
	proxies map[string]cluster.ProxyInfo, visit func(kind ProcessKind, uid string, d cluster.Dependencies),
) {
	for _, uid := range cluster.SortedKeys(keepers) {
		visit(KindKeeper, uid, keepers[uid].Dependencies)
	}
	for _, uid := range cluster.SortedKeys(sentinels) {
		visit(KindSentinel, uid, sentinels[uid].Dependencies)
	}
	for _, uid := range cluster.SortedKeys(proxies) {
		visit(KindProxy, uid, proxies[uid].Dependencies)
	}
}

// stalledLogs reports each process whose log is not read.
func stalledLogs(b *builder) []event.Problem {
	var problems []event.Problem
	eachDaemon(b.Keepers, b.Sentinels, b.Proxies, func(kind ProcessKind, uid string, d cluster.Dependencies) {
		if !d.LogStalled {
			return
		}
		var effect string
		if kind == KindKeeper {
			effect = " Its PostgreSQL writes there too, and hangs at its next message once the buffer is full."
		}
		problems = append(problems, event.LogStalled.Problem(string(kind)+" "+uid, effect))
	})
	return problems
}

// certificateProblems reports each certificate that has expired or soon will, once with all processes that use it.
func certificateProblems(b *builder) []event.Problem {
	var expiring []cluster.Certificate
	users := map[cluster.Certificate][]string{}
	eachDaemon(b.Keepers, b.Sentinels, b.Proxies, func(kind ProcessKind, uid string, s cluster.Dependencies) {
		for _, c := range s.Certificates {
			if b.Now.Before(c.RenewalDue) {
				continue
			}
			if users[c] == nil {
				expiring = append(expiring, c)
			}
			users[c] = append(users[c], string(kind)+" "+uid)
		}
	})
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
