package cluster

import (
	"fmt"
	"slices"
	"time"
)

// A limit is the range in which a duration of the spec can work: with a
// sleepInterval of 1ns every process only keeps the store busy, and a
// failInterval of 292 years overflows once it is added to a clock. Both ends
// are far from what anyone chooses, so that what has worked with 0.17 still does.
type limit struct {
	name        string
	of          func(*Settings) *Duration
	least, most time.Duration
	orZero      bool // 0 is allowed and means "no limit"
}

const (
	day  = 24 * time.Hour
	year = 365 * day
	tick = 100 * time.Millisecond
)

// limits are the ranges of all durations.
var limits = []limit{
	{"sleepInterval", func(s *Settings) *Duration { return &s.SleepInterval }, tick, day, false},
	{"requestTimeout", func(s *Settings) *Duration { return &s.RequestTimeout }, tick, day, false},
	{"convergenceTimeout", func(s *Settings) *Duration { return &s.ConvergenceTimeout }, tick, year, true},
	{"initTimeout", func(s *Settings) *Duration { return &s.InitTimeout }, tick, year, true},
	{"syncTimeout", func(s *Settings) *Duration { return &s.SyncTimeout }, tick, year, true},
	{"dbWaitReadyTimeout", func(s *Settings) *Duration { return &s.DBWaitReadyTimeout }, tick, year, false},
	{"failInterval", func(s *Settings) *Duration { return &s.FailInterval }, tick, year, false},
	{"deadKeeperRemovalInterval", func(s *Settings) *Duration { return &s.DeadKeeperRemovalInterval }, tick, 100 * year, false},
	{"proxyCheckInterval", func(s *Settings) *Duration { return &s.ProxyCheckInterval }, tick, day, false},
	{"proxyTimeout", func(s *Settings) *Duration { return &s.ProxyTimeout }, tick, day, false},
	{"maxFsyncLatency", func(s *Settings) *Duration { return orNew(s.MaxFsyncLatency, seconds(1)) }, time.Millisecond, day, true},
}

// orNew returns v or, where that is unset, a copy of its default.
func orNew(v *Duration, def Duration) *Duration {
	if v == nil {
		return &def
	}
	return v
}

func (l limit) holds(d time.Duration) bool {
	return d >= l.least && d <= l.most || l.orZero && d == 0
}

func (l limit) String() string {
	text := fmt.Sprintf("between %s and %s", l.least, short(l.most))
	if l.orZero {
		text = "0 or " + text
	}
	return text
}

// short leaves out zero minutes and seconds.
func short(d time.Duration) string { return fmt.Sprintf("%dh", int(d/time.Hour)) }

// mostConnections bounds the numbers of standbys and senders: PostgreSQL keeps a
// place in its memory for each.
const mostConnections = 10000

// counts returns the numbers that mostConnections bounds. maxSynchronousStandbys is
// none of them: a higher one means as many as there are.
func (s *Settings) counts() []struct {
	name  string
	value *uint16
} {
	return []struct {
		name  string
		value *uint16
	}{
		{"maxStandbys", &s.MaxStandbys},
		{"maxStandbysPerSender", &s.MaxStandbysPerSender},
		{"minSynchronousStandbys", &s.MinSynchronousStandbys},
		{"additionalWalSenders", &s.AdditionalWalSenders},
	}
}

// longestSlot is how long an additional slot's name may be: PostgreSQL cuts names
// after 63 bytes, and the slot's begins with reservedSlotPrefix.
const longestSlot = longestName - len(reservedSlotPrefix)

const longestName = 63

func longSlot(name string) error {
	return fmt.Errorf("wrong replication slot name: %q: it has %d bytes, and may have %d", name, len(name), longestSlot)
}

// tooManySlots reports that PostgreSQL has no room for the additional slots: there
// are maxStandbys in all.
func (set Settings) tooManySlots() error {
	if n := len(set.AdditionalMasterReplicationSlots); n > int(set.MaxStandbys) {
		return fmt.Errorf("additionalMasterReplicationSlots: PostgreSQL has no room for %d slots; maxStandbys must be higher than that, as each standby needs one too, and is %d", n, set.MaxStandbys)
	}
	return nil
}

// validateSlots reports the first thing about replication slots that PostgreSQL
// doesn't take and that old, which may be nil, doesn't have.
func (set Settings) validateSlots(old *Settings) error {
	if old == nil {
		old = &Settings{}
	}
	for _, name := range set.AdditionalMasterReplicationSlots {
		if len(name) > longestSlot && !slices.Contains(old.AdditionalMasterReplicationSlots, name) {
			return longSlot(name)
		}
	}
	if err := set.tooManySlots(); err != nil && old.tooManySlots() == nil {
		return err
	}
	if name := set.primarySlot(); name != old.primarySlot() {
		if name != "" && (!slotName.MatchString(name) || len(name) > longestName) {
			return fmt.Errorf("standbyConfig.standbySettings.primarySlotName %q: a slot's name has lower-case letters, digits and underscores, at most %d", name, longestName)
		}
	}
	return nil
}

func (set Settings) primarySlot() string {
	if c := set.StandbyConfig; c != nil && c.StandbySettings != nil {
		return c.StandbySettings.PrimarySlotName
	}
	return ""
}

// useDefaults replaces what is out of its range by the default and returns what
// it has replaced, in words. A spec that is stored already may hold such values,
// because 0.17 takes them.
func (s *Settings) useDefaults() []string {
	var replaced []string
	for _, l := range limits {
		if d := l.of(s); !l.holds(d.Duration) {
			def := (&Spec{}).filled()
			replaced = append(replaced, fmt.Sprintf("%s must be %s, not %s; the default holds: %s", l.name, l, d, l.of(&def)))
			*d = *l.of(&def)
		}
	}
	for i, c := range s.counts() {
		if *c.value > mostConnections {
			def := (&Spec{}).filled()
			value := *def.counts()[i].value
			replaced = append(replaced, fmt.Sprintf("%s must be at most %d, not %d; the default holds: %d", c.name, mostConnections, *c.value, value))
			*c.value = value
		}
	}
	for _, name := range s.AdditionalMasterReplicationSlots {
		if len(name) > longestSlot {
			replaced = append(replaced, fmt.Sprintf("%v; there is no such slot", longSlot(name)))
		}
	}
	s.AdditionalMasterReplicationSlots = slices.DeleteFunc(slices.Clone(s.AdditionalMasterReplicationSlots), func(name string) bool { return len(name) > longestSlot })
	if len(replaced) > 0 && s.ProxyCheckInterval.Duration >= s.ProxyTimeout.Duration {
		def := (&Spec{}).filled()
		s.ProxyCheckInterval, s.ProxyTimeout = def.ProxyCheckInterval, def.ProxyTimeout
	}
	return replaced
}

// Overrides lists, in words, the values of a stored spec that can't work and
// what holds in their place. Too many slots are all kept: any may be in use.
func (s *Spec) Overrides() []string {
	set := s.filled()
	replaced := set.useDefaults()
	if err := set.tooManySlots(); err != nil {
		replaced = append(replaced, err.Error())
	}
	return replaced
}

// validateRanges reports the first value that is out of its range and not that of old, which
// may be nil.
func (set Settings) validateRanges(old *Settings) error {
	for _, l := range limits {
		if d := l.of(&set); !l.holds(d.Duration) && (old == nil || *d != *l.of(old)) {
			return fmt.Errorf("%s must be %s, not %s", l.name, l, d)
		}
	}
	for i, c := range set.counts() {
		if *c.value > mostConnections && (old == nil || *c.value != *old.counts()[i].value) {
			return fmt.Errorf("%s must be at most %d, not %d", c.name, mostConnections, *c.value)
		}
	}
	return nil
}
