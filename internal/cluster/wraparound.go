package cluster

// WraparoundWarningAge is the UnfrozenIDs.Age from which wraparound is reported. PostgreSQL rejects writes at twice
// that age, and by default freezes from a fifth of it on.
const WraparoundWarningAge = 1_000_000_000

// Freezing says how far an instance is from the wraparound of its IDs ("Preventing Transaction ID Wraparound Failures"
// in PostgreSQL's manual).
type Freezing struct {
	Transactions UnfrozenIDs `json:"transactions,omitzero"`
	Multixacts   UnfrozenIDs `json:"multixacts,omitzero"`
	// Holders are up to five of the reasons why VACUUM can't freeze old rows, the oldest first. They are collected only
	// if one of the ages has reached WraparoundWarningAge.
	Holders []IDHolder `json:"holders,omitempty"`
}

// UnfrozenIDs describes the database with the oldest ID that is not frozen.
type UnfrozenIDs struct {
	Database string `json:"database"`
	Age      int64  `json:"age"` // the number of IDs that have been assigned since
}

// IsOld reports whether the age is a reason to warn.
func (u UnfrozenIDs) IsOld() bool { return u.Age >= WraparoundWarningAge }

// An IDHolder needs old transaction IDs, and so keeps VACUUM from freezing the rows of later ones.
type IDHolder struct {
	Kind HolderKind `json:"kind"`
	Name string     `json:"name"`
	// Database is that of a transaction.
	Database string `json:"database,omitempty"`
}

// HolderKind says what the Name of an IDHolder is.
type HolderKind string

// The kinds of holders.
const (
	HeldByTransaction HolderKind = "transaction" // the process ID of its backend
	HeldByPrepared    HolderKind = "prepared"    // the identifier of a prepared transaction
	HeldBySlot        HolderKind = "slot"        // a replication slot that is logical or inactive
	HeldByFeedback    HolderKind = "feedback"    // the slot, or else the application_name, of a connected standby
)
