package plan

import (
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/election"
)

// draft is a Decision under construction. The steps of a pass edit it in turn.
type draft struct {
	// in is the store as it was read. It is never modified, so a step can compare the draft with it.
	in Input
	// data and records begin as copies of those in the input. data has a Proxy and no nil entries, and each of its DBs has
	// a spec and a keeper. A step changes the spec of a DB freely, and finish then increases its generation.
	data    *cluster.ClusterData
	records cluster.Records
	// wal becomes records.Replayed if the pass writes anything.
	wal walProgress
	// elected is the record of an election in this pass, or nil. finish completes it, and moves it to records.
	elected *cluster.ElectionRecord
	// irreplaceable is true if the master has failed, and there is no candidate.
	irreplaceable bool
	// out collects the events. Only finish sets its other fields.
	out Decision

	// detector evaluates the draft's data. settings and timer are those of the detector, so a step that changes the
	// cluster spec must assign to *settings.
	detector *detector.Detector
	settings *cluster.Settings
	timer    detector.Timer
}

func newDraft(in Input, state detector.State) *draft {
	d := &draft{
		in:      in,
		data:    in.Data.Clone(),
		records: in.Records.Clone(),
		wal:     walProgress{dbs: in.Replayed.ValidUnder(in.Data.Cluster.Status.Master)},
		timer:   detector.Timer{Now: in.Now, Wall: in.Wall},
	}
	restoreSpecFields(d)
	normalize(d)

	d.detector = &detector.Detector{
		State:        state,
		Data:         d.data,
		Records:      &d.in.Records,
		Settings:     d.data.Cluster.Spec.Settings(),
		StoreTimeout: in.StoreTimeout,
		Timer:        d.timer,
	}
	d.settings = &d.detector.Settings

	if in.Pause != nil {
		refuseForceFail(d)
	}
	return d
}

// members returns a snapshot of the DBs in the draft's current state. There must be a master. A step that adds or
// removes a DB, or changes the master, makes the snapshot stale.
func (d *draft) members() *election.Cluster {
	return election.New(election.Input{
		Detector:       d.detector,
		Record:         d.electionRecord(),
		PromotionBegun: d.in.PromotionBegun,
		Progress:       d.wal.dbs,
		Reinit:         pendingReinit(d),
	})
}

// electionRecord returns the stored record of the master's election if it is valid, or nil.
func (d *draft) electionRecord() *cluster.ElectionRecord {
	return election.ValidRecord(d.records.Election, d.in.Data, d.data)
}

func (d *draft) keeperOf(db *cluster.DB) *cluster.Keeper { return d.data.Keepers[db.Spec.KeeperUID] }

// emit adds an event that the write causes.
func (d *draft) emit(e event.Event) { d.out.Events = append(d.out.Events, e) }

// wait adds reasons why the pass has not done something.
func (d *draft) wait(e ...event.Event) { d.out.Waiting = append(d.out.Waiting, e...) }

func dbEvent(code event.Code, db *cluster.DB, why string) event.Event {
	return event.Event{Code: code, DB: db.UID, Keeper: db.Spec.KeeperUID, Why: why}
}

// restoreSpecFields restores the fields of the cluster spec that a program of 0.17 has dropped, and records their
// current values. Such a program omits the fields that it doesn't know whenever it writes the cluster data, so they are
// also kept in a record that it never writes.
func restoreSpecFields(d *draft) {
	stored := d.records.SpecExtensions
	if restored := d.data.Cluster.RestoreExtensions(stored); len(restored) > 0 {
		d.emit(event.Event{
			Code: event.SpecFieldsRestored,
			Why:  "a program of 0.17 had left them out: " + strings.Join(restored, ", "),
		})
	}

	current := d.data.Cluster.SpecExtensions()
	if stored != nil && stored.ClusterUID == current.ClusterUID {
		for name, value := range stored.Fields {
			if _, ok := current.Fields[name]; !ok {
				current.Fields[name] = value // the field is from a later version, or can't be restored now
			}
		}
	}
	if len(current.Fields) > 0 {
		d.records.SpecExtensions = &current
	}
}

// normalize repairs what edited cluster data may lack, so that no other step has to check for it.
func normalize(d *draft) {
	cd := d.data
	if cd.Keepers == nil {
		cd.Keepers = map[string]*cluster.Keeper{}
	}
	if cd.DBs == nil {
		cd.DBs = map[string]*cluster.DB{}
	}
	if cd.Proxy == nil {
		cd.Proxy = &cluster.Proxy{}
	}

	for uid, k := range cd.Keepers {
		if k == nil {
			delete(cd.Keepers, uid)
		}
	}
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		if db := cd.DBs[uid]; db == nil || db.Spec == nil || d.keeperOf(db) == nil {
			d.emit(event.Event{Code: event.DBRemoved, DB: uid, Why: "it has no keeper"})
			delete(cd.DBs, uid)
		}
	}
}
