package state

import (
	"encoding/json"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// AsideNote describes a data directory that is set aside (protocol.md K9). It is stored in the directory itself.
type AsideNote struct {
	DB       string  `json:"db"` // the DB that replaced the data
	SystemID string  `json:"systemID"`
	Timeline uint64  `json:"timeline"`
	Position wal.LSN `json:"position"` // a lower bound of the end of its WAL
	Exact    bool    `json:"exact"`    // the WAL ends exactly there
	// Promotion is the last promotion of the data.
	Promotion Promotion `json:"promotion"`
}

// WithEnd returns the note with the end of the WAL, if that is known to be beyond the last checkpoint.
// A standby may have followed timeline switches since that checkpoint.
func (n AsideNote) WithEnd(end postgresql.WALEnd) AsideNote {
	if end.Timeline >= n.Timeline && end.Position > n.Position {
		n.Timeline = end.Timeline
		n.Position = end.Position
		n.Exact = end.Exact
	}
	return n
}

// Encode returns the text that is stored in the directory.
func (n AsideNote) Encode() string {
	b, _ := json.Marshal(n) // can't fail for these types
	return string(b)
}

// DecodeAsideNote returns the zero value, which says nothing about the data, if the text is malformed.
func DecodeAsideNote(text string) AsideNote {
	var note AsideNote
	if json.Unmarshal([]byte(text), &note) != nil {
		return AsideNote{}
	}
	return note
}
