package policy

import (
	"slices"

	"stolon/internal/postgresql/wal"
)

// Spooled is a file in the spool. With status Done it is archived, and only its name is left.
type Spooled struct {
	wal.Entry
	// Source is the DB whose history the data had when the file was spooled.
	Source string
}

// Survivor describes the surviving history: that of the master to which clients are routed. Its zero value
// stands for a change of master that is under way.
type Survivor struct {
	wal.Branch
	DB    string
	Local bool // the master is this keeper's instance
	// External reports that this is a standby cluster, so that no primary archives the latest timeline.
	External bool
	// Ambiguous has the timelines that several DBs may have created (doc/protocol.md K7).
	Ambiguous map[uint64]bool
}

// Verdict is what becomes of a spooled file.
type Verdict int

// The verdicts.
const (
	Hold    Verdict = iota // it may yet be needed, but must not be archived now
	Due                    // it is part of the surviving history, and no archiver of PostgreSQL has it
	Discard                // it is archived, or not part of the surviving history
)

// Judge decides what becomes of a spooled file.
func Judge(f Spooled, l Ledger, s Survivor) Verdict {
	if l.Has(f.File) {
		return Discard
	}
	if f.Timeline > s.Timeline {
		return Hold
	}
	if f.Timeline == s.Timeline {
		takenFromMaster := s.Local && f.Source == s.DB
		received := s.External && f.End <= s.Position
		if takenFromMaster || received {
			return Due
		}
		return Hold // the master's archiver has it, unless it is replaced first
	}

	routed := slices.Contains(l.Masters, f.Source)
	if f.Kind != wal.TimelineHistory {
		fork, known := s.Left(f.Timeline)
		if !known {
			return Hold
		}
		survives := f.End <= fork
		switch f.Kind {
		case wal.Partial: // each attempt at a promotion makes its own, and only one may be archived
			survives = routed && f.Start < fork && fork < f.End
		case wal.BackupHistory:
			survives = f.Start < fork
		}
		if !survives {
			return Discard
		}
	}
	if s.Ambiguous[f.Timeline] && !routed {
		return Hold // it may be of another timeline with this number
	}
	return Due
}
