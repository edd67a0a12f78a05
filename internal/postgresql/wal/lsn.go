// Package wal parses PostgreSQL's notation for write-ahead log positions, segments and timelines, and
// detects diverged histories. It is pure.
//
// Start with LSN. Diverged, in timeline.go, is the only decision.
package wal

import (
	"fmt"
	"strconv"
	"strings"
)

// An LSN is a byte position in the write-ahead log.
type LSN uint64

// ParseLSN parses an LSN in PostgreSQL's format, such as "16/B374D848".
func ParseLSN(s string) (LSN, error) {
	hi, lo, _ := strings.Cut(s, "/")
	h, errHi := parseHex32(hi)
	l, errLo := parseHex32(lo)
	if errHi != nil || errLo != nil {
		return 0, fmt.Errorf("LSN %q is not of the form X/X", s)
	}
	return LSN(h)<<32 | LSN(l), nil
}

// String returns the LSN in PostgreSQL's format.
func (l LSN) String() string { return fmt.Sprintf("%X/%X", uint32(l>>32), uint32(l)) }

// Lag returns how many bytes position is behind end. The two are often read at different moments, so position may be
// the later one, and the result is then 0.
func Lag(position, end LSN) uint64 { return uint64(end - min(position, end)) }

// RecordEnd returns the end of the last record, given the insert position l. The two differ by a page
// header if that record ends at a page boundary (XLogBytePosToRecPtr in xlog.c).
// The first page of a segment, whose size is in bytes, has a longer header.
func RecordEnd(l LSN, segmentSize uint64) LSN {
	const page, shortHeader, longHeader = 8192, 24, 40
	switch {
	case uint64(l)%segmentSize == longHeader:
		return l - longHeader
	case l%page == shortHeader:
		return l - shortHeader
	}
	return l
}

// parseHex32 accepts only hexadecimal digits: no sign, space or underscore.
func parseHex32(s string) (uint64, error) { return strconv.ParseUint(s, 16, 32) }

// Record describes a valid WAL record. The zero value means that there is no record.
type Record struct {
	End      LSN
	Checksum uint32
}
