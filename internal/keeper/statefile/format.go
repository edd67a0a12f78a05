package statefile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"stolon/internal/keeper/state"
	"stolon/internal/store"
)

// Format is the version of localstate that this program writes. It reads that and every earlier one:
//
//	0  stolon 0.17 has no such file.
//	1  No number. A crash and a point-in-time recovery are recorded as flags.
//	2  No number. They are recorded as phases.
//	3  The number is in the field "format". The new records are safe to miss, and lastGood.hasHBA is gone.
//
// A release needs a new format if it renames or removes a field, changes its meaning, or adds one that an earlier
// release must not drop. Raise the number once per release, and add a step to migrate.
const Format = 3

// ErrNewerFormat means that a later release has written localstate. Its records may forbid what this one would do with
// the data, so the keeper must not start.
var ErrNewerFormat = errors.New("written by a later release of stolon")

// localState is the content of localstate.
type localState struct {
	Format int `json:"format"`
	*state.State
}

// UnmarshalJSON reads any format up to Format into l.State. The file keeps its format until its content changes.
func (l *localState) UnmarshalJSON(data []byte) error {
	var header struct {
		Format uint `json:"format"`
	}
	if err := json.Unmarshal(data, &header); err != nil {
		return err
	}
	if header.Format > Format {
		return fmt.Errorf("%w: it has format %d, and this keeper reads formats up to %d; run that release or a later one",
			ErrNewerFormat, header.Format, Format)
	}

	var fields object
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber() // a float64 can't hold every WAL position
	if err := decoder.Decode(&fields); err != nil {
		return err
	}

	migrate(fields, header.Format)
	return json.Unmarshal(store.Encode(fields), l.State)
}

// object is a decoded JSON object. Migrations work on that, and spell out names and values, so that they stay correct
// when the types of package state change.
type object map[string]any

// record returns the object in the field with that name, or nil if there is none. Changing it changes o.
func (o object) record(name string) object {
	fields, _ := o[name].(map[string]any)
	return fields
}

// migrate converts the fields from that format to Format, one format after the other. Fields that State doesn't have
// may remain, because decoding ignores them.
func migrate(fields object, format uint) {
	if format < 3 {
		// Formats 1 and 2 have no number, but this finds none of its fields in format 2, which needs no conversion.
		migrate1To2(fields)
	}
}

// migrate1To2 replaces flags by phases.
func migrate1To2(fields object) {
	switch crash := fields.record("crash"); {
	case crash["inPlace"] == true:
		crash["phase"] = "recoveredInPlace"
	case crash["happened"] == true:
		crash["phase"] = "crashed"
	}

	switch restored := fields.record("restored"); {
	case restored["data"] == true:
		restored["phase"] = "backupRestored"
	case restored["aside"] == true:
		restored["phase"] = "oldDataSetAside"
	}
}
