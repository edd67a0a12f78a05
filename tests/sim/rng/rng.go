// Package rng provides the simulator's pseudo-random numbers.
//
// Goroutines that wake at the same virtual instant run in any order, so they can't share a
// generator. Each consumer derives its own [Source] from the seed and a name instead.
package rng

import (
	"fmt"
	"time"
)

// increment is the increment of SplitMix64.
const increment = 0x9e3779b97f4a7c15

// Source is a SplitMix64 generator. Convert a seed to obtain one. The methods with a pointer
// receiver advance it and are not safe for concurrent use.
type Source uint64

// Derive returns an independent source that depends only on s and name.
func (s Source) Derive(name string) Source {
	h := uint64(s) ^ increment
	for i := range len(name) {
		h = (h ^ uint64(name[i])) * 0x100000001b3
	}
	return Source(mix(h))
}

// At returns an independent source that depends only on s and n.
func (s Source) At(n uint64) Source { return Source(mix(uint64(s) + n*increment)) }

// Uint64 returns the next number.
func (s *Source) Uint64() uint64 {
	*s += increment
	return mix(uint64(*s))
}

// IntN returns a number in [0, n).
func (s *Source) IntN(n int) int { return int(s.Uint64() % uint64(n)) }

// Chance returns true with the given probability.
func (s *Source) Chance(percent int) bool { return s.IntN(100) < percent }

// Duration returns a duration in [lo, hi).
func (s *Source) Duration(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(s.Uint64()%uint64(hi-lo))
}

// UID returns an identifier in the format of stolon's UIDs.
func (s *Source) UID() string { return fmt.Sprintf("%08x", uint32(s.Uint64())) }

// Pick returns one of the choices, of which there must be at least one.
func Pick[T any](s *Source, choices ...T) T { return choices[s.IntN(len(choices))] }

func mix(h uint64) uint64 {
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}
