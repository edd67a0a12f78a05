package store

import (
	"bytes"
	"reflect"
	"strings"

	"stolon/internal/cluster"
)

// A definition describes one kind of record below ext/.
type definition struct {
	// name is the key below ext/. If it ends with a slash, it is followed by id.
	name string
	id   string

	// These are the columns of the table in doc/internals/store.md, which is generated from them.
	content  string
	writer   string
	lifetime string // when the key is deleted; "" for never
	validFor string // what a record must match to have an effect; "" if it always has one

	// leaderSession binds the key to the lease of the leading sentinel that writes it.
	leaderSession bool
	// field maps the record to a field of cluster.Records; nil if it is not part of them.
	field field
}

// Writers of records.
const (
	byLeader      = "leader"
	byKeeper      = "keeper"
	byProxy       = "proxy"
	byCtl         = "stolonctl"
	byCtlOrLeader = "stolonctl, leader"
)

// definitions lists every record below ext/. To add one that the leading sentinel reads or writes, add a field to
// cluster.Records and a row here, and run "go test ./internal/store -run TestKeyTable -update".
//
// A record that its field's validity function rejects is treated as absent. For the others, the reader checks validFor.
var definitions = []definition{
	{
		name:     ExtElection,
		content:  "the standbys of the last election",
		writer:   byLeader,
		lifetime: "they are known to be in sync",
		validFor: "its cluster, master and generation",
		field:    single(func(r *cluster.Records) **cluster.ElectionRecord { return &r.Election }, nil),
	},
	{
		name:     ExtForked,
		id:       "<db>",
		content:  "a DB that may have created its own timeline",
		writer:   byLeader,
		lifetime: "the DB is removed",
		field:    family(func(r *cluster.Records) *map[string]cluster.ForkedRecord { return &r.Forked }, nil),
	},
	{
		name:     ExtLastRoute,
		content:  "the last master, while the proxies are fenced",
		writer:   byLeader,
		lifetime: "they forward clients again",
		validFor: "its cluster, master and generations",
		field:    single(func(r *cluster.Records) **cluster.LastRoute { return &r.LastRoute }, nil),
	},
	{
		name:     ExtReplayed,
		content:  "how far each DB had replayed, how far it had flushed according to other DBs, and which DBs lost WAL",
		writer:   byLeader,
		validFor: "its cluster",
		field: single(func(r *cluster.Records) *cluster.ReplayedRecord { return &r.Replayed },
			func(v cluster.ReplayedRecord, clusterUID string) bool { return v.ClusterUID == clusterUID }),
	},
	{
		name:     ExtSuspicions,
		id:       "<keeper>",
		content:  "that the keeper can't reach the master, and how often it has written that",
		writer:   byKeeper,
		lifetime: "a keeper or proxy refutes it",
		validFor: "its cluster, master, generation and keeper process",
		field: family(func(r *cluster.Records) *map[string]cluster.Suspicion { return &r.Suspicions },
			func(_ string, s cluster.Suspicion) bool { return s.Count > 0 }),
	},
	{
		name:     ExtTimelines,
		id:       "<cluster>/<n>",
		content:  "the DBs that may have created timeline n, and the DB that each of them had followed",
		writer:   byKeeper,
		lifetime: "timeline n+10 is created, unless it lists several DBs",
		validFor: "its cluster",
	},
	{
		name:     ExtWithdrawn,
		id:       "<proxy>",
		content:  "that a proxy has shut down and will forward no more clients",
		writer:   byProxy,
		lifetime: "10 minutes have passed",
		field:    markers(func(r *cluster.Records) *[]string { return &r.Withdrawn }),
	},
	{
		name:     ExtDuplicates,
		id:       "<keeper>",
		content:  "the addresses of a running keeper, and of another one with its uid that has exited",
		writer:   byKeeper,
		lifetime: "5 minutes have passed",
		field: family(func(r *cluster.Records) *map[string]cluster.DuplicateKeeper { return &r.Duplicates },
			func(_ string, d cluster.DuplicateKeeper) bool { return d.Refused != "" }),
	},
	{
		name:     ExtInit,
		content:  "the data that `stolonctl init` allowed to be discarded",
		writer:   byCtl,
		lifetime: "`stolonctl clusterdata write` is run",
		validFor: "its cluster",
		field:    single(func(r *cluster.Records) **cluster.InitRecord { return &r.Init }, nil),
	},
	{
		name:     ExtSpecExtensions,
		content:  "the settings that 0.17 doesn't know and drops when it writes the cluster data",
		writer:   byCtlOrLeader,
		validFor: "its cluster",
		field:    single(func(r *cluster.Records) **cluster.SpecExtensions { return &r.SpecExtensions }, nil),
	},
	{
		name:     ExtPause,
		content:  "that an operator has paused the cluster, and until when",
		writer:   byCtl,
		lifetime: "`stolonctl resume` is run, or it expires",
		validFor: "its cluster",
		field: single(func(r *cluster.Records) **cluster.Pause { return &r.Pause },
			func(v *cluster.Pause, clusterUID string) bool { return v.ClusterUID == clusterUID }),
	},
	{
		name:     ExtOperations,
		id:       "<kind>",
		content:  "the [operation](#operations) of that kind",
		writer:   "stolonctl, keeper",
		lifetime: "it is answered or withdrawn, or 5 s after its submitter has died",
		validFor: "its target",
		// The key determines the kind, because a keeper may write the key of a switchover, but no other.
		field: family(func(r *cluster.Records) *cluster.Operations { return &r.Operations },
			func(kind cluster.OperationKind, op cluster.Operation) bool {
				return op.ID != "" && op.Kind == kind && kind.Traits().Executor != cluster.UnknownExecutor
			}),
	},
	{
		name:     ExtResults,
		id:       "<kind>",
		content:  "the result of the last `switchover` or `reinit`",
		writer:   byLeader,
		validFor: "its operation",
		field: family(func(r *cluster.Records) *cluster.Results { return &r.Results },
			func(_ cluster.OperationKind, result cluster.Result) bool { return result.ID != "" }),
	},
	{
		name:          ExtSwitchover,
		content:       "the phase of the switchover in progress",
		writer:        byLeader,
		lifetime:      "it ends, or the leader's session does",
		validFor:      "its cluster and master",
		leaderSession: true,
		field: single(func(r *cluster.Records) **cluster.Switchover { return &r.Switchover },
			func(v *cluster.Switchover, _ string) bool { return v.ID != "" }),
	},
	{
		name:     ExtScheduled,
		content:  "the switchover scheduled by `stolonctl switchover --at`",
		writer:   byCtl,
		lifetime: "it is carried out, or ten minutes after its time",
		validFor: "its cluster and master",
		field: single(func(r *cluster.Records) **cluster.ScheduledSwitchover { return &r.Scheduled },
			func(v *cluster.ScheduledSwitchover, clusterUID string) bool { return v.ClusterUID == clusterUID }),
	},
	{
		name:     ExtForceResync,
		id:       "<db>",
		content:  "that the DB needs a base backup, whatever data its keeper has",
		writer:   byLeader,
		lifetime: "the DB has its data",
		validFor: "its cluster",
		field:    family(func(r *cluster.Records) *map[string]cluster.ForceResync { return &r.ForceResync }, nil),
	},
	{
		name:    ExtHistory,
		content: "the events that `stolonctl history` shows: the last 200, up to 32 KiB",
		writer:  byCtlOrLeader,
	},
}

// lookup returns the definition of a key below ext/ and the ID that follows its name. An exact name takes precedence
// over a prefix. For an unknown key it returns zero values.
func lookup(name string) (def definition, id string) {
	for _, candidate := range definitions {
		if candidate.id == "" && candidate.name == name {
			return candidate, ""
		}
		if rest, ok := strings.CutPrefix(name, candidate.name); ok && candidate.id != "" {
			def, id = candidate, rest
		}
	}
	return def, id
}

// changedRecords returns the writes that turn before into after: the JSON of each changed record by its name below
// ext/, or nil if it is deleted.
func changedRecords(before, after cluster.Records) map[string][]byte {
	changed := map[string][]byte{}
	for _, def := range definitions {
		if def.field == nil {
			continue
		}

		old, next := def.field.encode(&before), def.field.encode(&after)
		for id, value := range next {
			if !bytes.Equal(value, old[id]) {
				changed[def.name+id] = value
			}
		}
		for id := range old {
			if next[id] == nil {
				changed[def.name+id] = nil
			}
		}
	}
	return changed
}

// A field converts between stored values and one field of cluster.Records.
type field interface {
	// decode adds a stored value to r. clusterUID is that of the cluster data, or "" if there is none.
	decode(r *cluster.Records, id string, value []byte, clusterUID string)
	// encode returns the stored values of the field by their ID.
	encode(r *cluster.Records) map[string][]byte
}

// single returns the field of a record with one key. The zero value of T stands for an absent key. valid may be nil,
// and is not called for the zero value.
func single[T any](of func(*cluster.Records) *T, valid func(v T, clusterUID string) bool) field {
	return singleField[T]{of: of, valid: valid}
}

type singleField[T any] struct {
	of    func(*cluster.Records) *T
	valid func(v T, clusterUID string) bool
}

func (f singleField[T]) decode(r *cluster.Records, _ string, value []byte, clusterUID string) {
	v, err := decodeJSON[T](value)
	if err != nil || isZero(v) {
		return
	}
	if f.valid == nil || f.valid(v, clusterUID) {
		*f.of(r) = v
	}
}

func (f singleField[T]) encode(r *cluster.Records) map[string][]byte {
	v := *f.of(r)
	if isZero(v) {
		return nil
	}
	return map[string][]byte{"": Encode(v)}
}

func isZero[T any](v T) bool { return reflect.ValueOf(&v).Elem().IsZero() }

// family returns the field of a record with one key for each ID. An undecodable value is taken for the zero value. If
// valid is nil, such a key still counts, because its existence can be a reason for caution.
func family[M ~map[K]V, K ~string, V any](of func(*cluster.Records) *M, valid func(K, V) bool) field {
	return familyField[M, K, V]{of: of, valid: valid}
}

type familyField[M ~map[K]V, K ~string, V any] struct {
	of    func(*cluster.Records) *M
	valid func(K, V) bool
}

func (f familyField[M, K, V]) decode(r *cluster.Records, id string, value []byte, _ string) {
	v, _ := decodeJSON[V](value)
	if f.valid != nil && !f.valid(K(id), v) {
		return
	}

	m := f.of(r)
	if *m == nil {
		*m = M{}
	}
	(*m)[K(id)] = v
}

func (f familyField[M, K, V]) encode(r *cluster.Records) map[string][]byte {
	values := map[string][]byte{}
	for id, v := range *f.of(r) {
		values[string(id)] = Encode(v)
	}
	return values
}

// markers is the field of a read-only record whose keys have no content. It lists their IDs.
type markers func(*cluster.Records) *[]string

func (f markers) decode(r *cluster.Records, id string, _ []byte, _ string) { *f(r) = append(*f(r), id) }

func (f markers) encode(*cluster.Records) map[string][]byte { return nil }
