package plan

import (
	"encoding/json"
	"reflect"
	"strconv"

	"stolon/internal/cluster"
)

// Recording is the whole input of a decision, from which another program can repeat the decision.
// It can be stored as JSON.
type Recording struct {
	Input  Input
	Memory Memory
	// UIDs and Picks are the results of Input.NewUID and Input.Pick.
	UIDs    []string `json:",omitempty"`
	Picks   []int    `json:",omitempty"`
	Outcome Outcome
}

// Outcome is the effect of a decision, without its texts.
type Outcome struct {
	Data *cluster.ClusterData
	Ext  []ExtWrite
	Did  []string
}

// NextRecorded is like Next, and also returns the recording of the decision.
func NextRecorded(in Input, mem Memory) (Decision, *Recording) {
	r := &Recording{Input: in, Memory: mem}
	in.NewUID = func() string {
		uid := r.Input.NewUID()
		r.UIDs = append(r.UIDs, uid)
		return uid
	}
	in.Pick = func(n int) int {
		pick := r.Input.Pick(n)
		r.Picks = append(r.Picks, pick)
		return pick
	}
	d := Next(in, mem)
	r.Outcome = outcomeOf(d)
	return d, r
}

// Again repeats the decision from the recording.
func (r *Recording) Again() Outcome {
	in, uids, picks := r.Input, r.UIDs, r.Picks
	in.NewUID = func() string {
		if len(uids) == 0 {
			return "new" + strconv.Itoa(len(r.UIDs)) // the recorded decision needed no such UID
		}
		uid := uids[0]
		uids = uids[1:]
		return uid
	}
	in.Pick = func(n int) int {
		if len(picks) == 0 {
			return 0
		}
		pick := picks[0]
		picks = picks[1:]
		return min(pick, n-1)
	}
	return outcomeOf(Next(in, r.Memory))
}

func outcomeOf(d Decision) Outcome {
	o := Outcome{Data: d.Data, Ext: d.Ext}
	for _, e := range d.Events {
		did := e.Code.StoredName()
		for _, about := range []string{e.DB, e.Keeper, e.Proxy} {
			if about != "" {
				did += " " + about
			}
		}
		o.Did = append(o.Did, did)
	}
	return o
}

// The fields of Memory are unexported. A recording has them by name, except those with a zero
// value.

func (m *Memory) fields() map[string]any {
	return map[string]any{
		"looked": &m.looked, "read": &m.read, "lastRead": &m.lastRead, "written": &m.written, "lastWrite": &m.lastWrite, "newest": &m.newest,
		"keepers": &m.keepers, "dbs": &m.dbs, "proxies": &m.proxies, "route": &m.route, "deathProbe": &m.deathProbe, "nextDeathProbe": &m.nextDeathProbe,
		"handover": &m.handover, "forced": &m.forced, "paused": &m.paused,
		"degraded": &m.degraded, "recovered": &m.recovered, "planned": &m.planned,
	}
}

func (s *keeperSight) fields() map[string]any {
	return map[string]any{"infoUID": &s.infoUID, "since": &s.since, "proven": &s.proven, "info": &s.info, "suspect": &s.suspect, "dead": &s.dead, "container": &s.container, "containerSuspect": &s.containerSuspect}
}

func (s *dbSight) fields() map[string]any {
	return map[string]any{
		"failing": &s.failing, "failingSince": &s.failingSince, "wellSince": &s.wellSince, "deathRefuted": &s.deathRefuted, "last": &s.last,
		"generation": &s.generation, "unappliedSince": &s.unappliedSince, "generationFirst": &s.generationFirst,
		"position": &s.position, "positionSince": &s.positionSince, "missing": &s.missing, "missingSince": &s.missingSince, "replay": &s.replay,
		"keepsUp": &s.keepsUp, "keepsUpSince": &s.keepsUpSince,
		"cutOff": &s.cutOff, "cutOffSince": &s.cutOffSince, "unrecorded": &s.unrecorded, "seenAt": &s.seenAt,
	}
}

func (s *replaySight) fields() map[string]any {
	return map[string]any{"position": &s.position, "lostFrom": &s.lostFrom, "recorded": &s.recorded, "told": &s.told, "lacked": &s.lacked}
}

func (s *proxySight) fields() map[string]any {
	return map[string]any{"infoUID": &s.infoUID, "since": &s.since, "proven": &s.proven, "present": &s.present, "exited": &s.exited, "info": &s.info, "suspect": &s.suspect}
}

func (s *routeSight) fields() map[string]any {
	return map[string]any{"generation": &s.generation, "since": &s.since}
}

func (s *handoverSight) fields() map[string]any {
	return map[string]any{"id": &s.id, "phase": &s.phase, "since": &s.since}
}

func (s *deathProbe) fields() map[string]any {
	return map[string]any{
		"db": &s.db, "keeper": &s.keeper, "boot": &s.boot, "infoUID": &s.infoUID, "began": &s.began, "refused": &s.refused, "dead": &s.dead, "asked": &s.asked,
	}
}

// encodeFields returns the JSON of fields, which are pointers, without those with a zero value.
func encodeFields(fields map[string]any) ([]byte, error) {
	for name, p := range fields {
		if reflect.ValueOf(p).Elem().IsZero() {
			delete(fields, name)
		}
	}
	return json.Marshal(fields)
}

// decodeFields sets the fields that the JSON contains. It ignores unknown ones, which other
// versions may have.
func decodeFields(b []byte, fields map[string]any) error {
	var values map[string]json.RawMessage
	if err := json.Unmarshal(b, &values); err != nil {
		return err
	}
	for name, value := range values {
		if p := fields[name]; p != nil {
			if err := json.Unmarshal(value, p); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m Memory) MarshalJSON() ([]byte, error)        { return encodeFields(m.fields()) }
func (s keeperSight) MarshalJSON() ([]byte, error)   { return encodeFields(s.fields()) }
func (s dbSight) MarshalJSON() ([]byte, error)       { return encodeFields(s.fields()) }
func (s replaySight) MarshalJSON() ([]byte, error)   { return encodeFields(s.fields()) }
func (s proxySight) MarshalJSON() ([]byte, error)    { return encodeFields(s.fields()) }
func (s routeSight) MarshalJSON() ([]byte, error)    { return encodeFields(s.fields()) }
func (s handoverSight) MarshalJSON() ([]byte, error) { return encodeFields(s.fields()) }
func (s deathProbe) MarshalJSON() ([]byte, error)    { return encodeFields(s.fields()) }

func (m *Memory) UnmarshalJSON(b []byte) error        { return decodeFields(b, m.fields()) }
func (s *keeperSight) UnmarshalJSON(b []byte) error   { return decodeFields(b, s.fields()) }
func (s *dbSight) UnmarshalJSON(b []byte) error       { return decodeFields(b, s.fields()) }
func (s *replaySight) UnmarshalJSON(b []byte) error   { return decodeFields(b, s.fields()) }
func (s *proxySight) UnmarshalJSON(b []byte) error    { return decodeFields(b, s.fields()) }
func (s *routeSight) UnmarshalJSON(b []byte) error    { return decodeFields(b, s.fields()) }
func (s *handoverSight) UnmarshalJSON(b []byte) error { return decodeFields(b, s.fields()) }
func (s *deathProbe) UnmarshalJSON(b []byte) error    { return decodeFields(b, s.fields()) }
