package status

import (
	"cmp"
	"math"
	"slices"
	"time"

	"stolon/internal/cluster"
)

const (
	// minAgeOfExpiredInfo is how long a process has been silent at least when its info expires. It
	// renews the lease during the last third of the TTL.
	minAgeOfExpiredInfo = cluster.MinInfoTTL * 2 / 3

	maxAge = time.Duration(math.MaxInt64)
)

// isOverdue reports whether something that happens once per interval has been missed.
func isOverdue(age, interval time.Duration) bool {
	return age > interval+max(time.Second, interval/5)
}

// publication is the last info that a process wrote.
type publication struct {
	process  Process
	revision int64
	time     time.Time // by the clock of the process; zero if it runs 0.17
}

func publications(in Input) []publication {
	var all []publication
	add := func(kind ProcessKind, uid string, published time.Time) {
		p := Process{kind, uid}
		all = append(all, publication{process: p, revision: in.Revisions[p], time: published})
	}

	for _, uid := range cluster.SortedKeys(in.Keepers) {
		add(KindKeeper, uid, in.Keepers[uid].Published)
	}
	for _, uid := range cluster.SortedKeys(in.Sentinels) {
		add(KindSentinel, uid, in.Sentinels[uid].Published)
	}
	for _, uid := range cluster.SortedKeys(in.Proxies) {
		add(KindProxy, uid, in.Proxies[uid].Published)
	}
	return all
}

// clockOffset returns how far the caller's clock is ahead of the cluster's, or 0 if they roughly agree.
//
// The clock is behind if at least half of the processes seem to have published in the future. It is
// ahead if every process seems overdue although there is a leader, because a dead leader loses its
// lease within seconds. A store that rejects writes looks the same, so the caller tells the two apart
// by waiting for a write (Input.SinceLastWrite).
func clockOffset(in Input) time.Duration {
	var ages, negative []time.Duration
	for _, p := range publications(in) {
		if p.time.IsZero() || p.process.UID == in.Leader {
			continue
		}
		age := in.Now.Sub(p.time)
		ages = append(ages, age)
		if age < -time.Second {
			negative = append(negative, age)
		}
	}
	if len(ages) < 2 {
		return 0 // too few to compare
	}

	interval := in.Data.Cluster.Spec.Settings().SleepInterval.Duration
	if 2*len(negative) >= len(ages) {
		slices.Sort(negative)
		return negative[len(negative)/2] - interval/2
	}
	youngest := slices.Min(ages)
	if in.Leader != "" && isOverdue(youngest, interval) && !isOverdue(in.SinceLastWrite, interval) {
		return youngest
	}
	return 0
}

// publicationAges returns how long ago each process last published, if that is known. The times come
// from different clocks, but the store knows their order, and a later publication can't be older than
// an earlier one. So a process whose clock is behind doesn't look silent if it wrote after another.
func publicationAges(in Input) map[Process]time.Duration {
	all := publications(in)
	slices.SortStableFunc(all, func(a, b publication) int { return cmp.Compare(a.revision, b.revision) })

	ages := map[Process]time.Duration{}
	upperBound := maxAge
	for _, p := range all {
		if !p.time.IsZero() {
			upperBound = max(0, min(upperBound, in.Now.Sub(p.time)))
			ages[p.process] = upperBound
		}
	}

	// Processes of 0.17 publish no time. Their info is at least as old as every later one.
	interval := in.Data.Cluster.Spec.Settings().SleepInterval.Duration
	var lowerBound time.Duration
	for _, p := range slices.Backward(all) {
		if age, known := ages[p.process]; known {
			lowerBound = max(lowerBound, age)
		} else if isOverdue(lowerBound, interval) {
			ages[p.process] = lowerBound
		}
	}
	return ages
}
