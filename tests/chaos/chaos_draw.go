package main

import (
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// The names of the dimensions, which are also those of their flags.
const (
	dimPostgres    = "postgres"
	dimKeepers     = "keepers"
	dimReplication = "replication"
	dimRemoteApply = "remote-apply"
	dimMaxLag      = "max-lag"
	dimRole        = "role"
	dimStore       = "store"
	dimSegment     = "segment"
	dimCompression = "wal-compression"
	dimRewind      = "pgrewind"
	dimRetention   = "retained-wal"
	dimArchive     = "archive"
	dimTablespace  = "tablespace"
	dimTLS         = "tls"
	dimLogical     = "logical"
	dimDirect      = "direct-clients"

	dimWorkload  = "workload"
	dimCondition = "condition"
	dimEvent     = "event"
	dimSecond    = "second"
	dimHold      = "hold"
	dimMoment    = "moment"
)

// Values that several dimensions have.
const (
	none = "none"
	on   = "on"
	off  = "off"
)

// A dimension is one of the things that chaos varies.
type dimension struct {
	name, usage string
	// weights has the values, and how often each is drawn relative to the others.
	weights weights
}

type weights map[string]int

// clusterDimensions are drawn once for each seed.
var clusterDimensions = []dimension{
	{dimPostgres, "the major version", weights{"13": 2, "15": 2, "17": 2, "18": 3}},
	{dimKeepers, "the number of keepers", weights{"2": 2, "3": 4, "4": 2}},
	{dimReplication, "asynchronous, or the number of required synchronous standbys; 0 is the default spec",
		weights{"async": 2, "0": 4, "1": 3, "1-2": 1, "2": 2}},
	{dimRemoteApply, "synchronous_commit is remote_apply", weights{off: 2, on: 1}},
	{dimMaxLag, "maxStandbyLag", weights{"default": 1, "1GB": 2}},
	{dimRole, "the cluster's role", weights{"master": 3, "standby": 1}},
	{dimStore, "the store", weights{"etcd": 3, "consul": 1}},
	{dimSegment, "the size of WAL segments in MB", weights{"1": 1, "16": 1}},
	{dimCompression, "wal_compression", weights{off: 1, on: 1}},
	{dimRewind, "usePgrewind", weights{off: 1, on: 1}},
	{dimRetention, "maxRetainedWal", weights{"0": 2, "256": 1, "2048": 2}},
	{dimArchive, "archive_mode, with archive_timeout and restore_command", weights{off: 2, on: 1, "always": 1}},
	{dimTablespace, "the workload's tables are in a tablespace", weights{off: 2, on: 1}},
	{dimTLS, "clients and instances require TLS", weights{off: 2, on: 1}},
	{dimLogical, "logical replication from and to the cluster", weights{off: 1, on: 1}},
	{dimDirect, "directClients, with clients that bypass the proxies", weights{off: 2, on: 1}},
}

// trialDimensions are drawn for each event.
var trialDimensions = []dimension{
	{dimWorkload, "the workload", weightsOf(workloads, func(w workload) int { return w.weight })},
	{dimCondition, "the standing condition", weightsOf(conditions, func(c condition) int { return c.weight })},
	{dimEvent, "the event", weightsOf(events, func(e chaosEvent) int { return e.weight })},
	{dimSecond, "the event after the first acknowledged commit", secondEventWeights()},
	{dimHold, "whether a fault lasts until commits resume, or longer than failInterval", weights{"short": 15, "long": 1}},
	{dimMoment, "the milliseconds from the start of the workload to the event", moments()},
}

func weightsOf[T any](table map[string]T, weight func(T) int) weights {
	w := weights{}
	for name, entry := range table {
		if weight(entry) > 0 {
			w[name] = weight(entry)
		}
	}
	return w
}

// secondEventWeights gives a quarter of the trials a second event.
func secondEventWeights() weights {
	w := weightsOf(events, func(e chaosEvent) int { return e.secondWeight })
	total := 0
	for _, weight := range w {
		total += weight
	}
	w[none] = 3 * total
	return w
}

func moments() weights {
	w := weights{}
	for ms := 100; ms <= 700; ms += 50 {
		w[strconv.Itoa(ms)] = 1
	}
	return w
}

// choices has a value for each dimension.
type choices map[string]string

func (c choices) isOn(name string) bool { return c[name] != off }

func (c choices) number(name string) int {
	n, _ := strconv.Atoi(c[name]) // the dimension has only numbers
	return n
}

func (c choices) isStandbyCluster() bool { return c[dimRole] == "standby" }

// synchronousStandbys returns the spec's minimum and maximum, which are 0 with asynchronous replication.
func (c choices) synchronousStandbys() (least, most int) {
	switch c[dimReplication] {
	case "async":
		return 0, 0
	case "1-2":
		return 1, 2
	default:
		return c.number(dimReplication), max(c.number(dimReplication), 1)
	}
}

// describe returns the flags that fix these dimensions.
func (c choices) describe(dimensions []dimension) string {
	var flags []string
	for _, d := range dimensions {
		flags = append(flags, "-"+d.name+"="+c[d.name])
	}
	return strings.Join(flags, " ")
}

// summary describes a trial in a few words.
func (c choices) summary() string {
	text := c[dimEvent]
	if c[dimSecond] != none {
		text += " then " + c[dimSecond]
	}
	if c[dimHold] == "long" {
		text += " (long)"
	}
	return fmt.Sprintf("%s, workload %s, condition %s", text, c[dimWorkload], c[dimCondition])
}

// isPossible reports whether the values can be combined.
func (c choices) isPossible() bool {
	_, most := c.synchronousStandbys()
	switch {
	case most >= c.number(dimKeepers):
		return false
	case c.isOn(dimRemoteApply) && most == 0:
		return false
	case c[dimLogical] == on && c.isStandbyCluster():
		return false
	case c[dimDirect] == on && (most == 0 || c.isStandbyCluster()):
		return false
	case c[dimCondition] == failingArchive && !c.isOn(dimArchive):
		return false
	default:
		return events[c[dimEvent]].isPossible(c) && (c[dimSecond] == none || events[c[dimSecond]].isPossible(c))
	}
}

// restrictions has the values to which dimensions are limited.
type restrictions map[string][]string

// maxAttempts bounds the search for a possible combination.
const maxAttempts = 20_000

// draw returns the choices of a seed's first n trials, which all have the same cluster. It is a pure function, and a
// trial doesn't depend on n. Each dimension has its own random numbers, so that a restriction of one dimension changes
// the others only if the combination would be impossible.
func draw(seed uint64, n int, fixed restrictions) ([]choices, error) {
	// Trial 0 is never run. It shows that the cluster suits the restrictions of the trials.
	cluster, err := drawPossible(seed, 0, choices{}, slices.Concat(clusterDimensions, trialDimensions), fixed)
	if err != nil {
		return nil, err
	}

	trials := make([]choices, n)
	for i := range trials {
		if trials[i], err = drawPossible(seed, i+1, cluster, trialDimensions, fixed); err != nil {
			return nil, err
		}
	}
	return trials, nil
}

// drawPossible returns base with new values for the dimensions.
func drawPossible(seed uint64, trial int, base choices, dimensions []dimension, fixed restrictions) (choices, error) {
	c := maps.Clone(base)
	for attempt := range maxAttempts {
		for _, d := range dimensions {
			stream := fnv.New64a()
			fmt.Fprint(stream, d.name, " ", trial, " ", attempt)
			c[d.name] = d.pick(rand.New(rand.NewPCG(seed, stream.Sum64())), fixed[d.name])
		}
		if c.isPossible() {
			return c, nil
		}
	}
	return nil, errors.New("the flags fix values that can't be combined; see isPossible in tests/chaos")
}

// pick returns one of the allowed values, or of all if allowed is nil.
func (d dimension) pick(rng *rand.Rand, allowed []string) string {
	if allowed == nil {
		allowed = slices.Sorted(maps.Keys(d.weights))
	}
	var urn []string
	for _, value := range allowed {
		urn = append(urn, slices.Repeat([]string{value}, d.weights[value])...)
	}
	return urn[rng.IntN(len(urn))]
}

// defineDimensionFlags defines a flag for each dimension, which stores a comma-separated list of values in fixed.
func defineDimensionFlags(flags *flag.FlagSet, fixed restrictions) {
	for _, d := range slices.Concat(clusterDimensions, trialDimensions) {
		flags.Var(dimensionFlag{d, fixed}, d.name, "chaos: "+d.usage+"; one or more `values` of "+names(d.weights))
	}
}

type dimensionFlag struct {
	dimension
	fixed restrictions
}

func (f dimensionFlag) String() string { return strings.Join(f.fixed[f.name], ",") }

func (f dimensionFlag) Set(list string) error {
	values := strings.Split(list, ",")
	for _, value := range values {
		if f.weights[value] == 0 {
			return fmt.Errorf("%q is none of %s", value, names(f.weights))
		}
	}
	f.fixed[f.name] = values
	return nil
}
