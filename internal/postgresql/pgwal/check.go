package pgwal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"

	"stolon/internal/postgresql/wal"
)

// systemIDOffset is that of xlp_sysid in the header of a segment's first page (XLogLongPageHeaderData in
// xlog_internal.h).
const systemIDOffset = 24

// CheckFetched returns these errors for a segment that belongs to the right database system. errLacksLocalWAL takes
// precedence.
var (
	errLacksLocalWAL  = errors.New("it lacks WAL that this standby has received")
	errPartialSegment = errors.New("it is incomplete or damaged")
)

// CheckFetched returns an error unless the segment with that name in the directory fetched may be installed in d. The
// segment must be a complete, valid segment of the system, and contain all WAL of the file that it would replace, which
// may be the only copy of a commit (protocol.md K26).
func (d Dir) CheckFetched(fetched Dir, name string, segmentSize uint64, systemID string) error {
	timeline, start, err := wal.ParseSegmentName(name, segmentSize)
	if err != nil {
		return err
	}
	content, err := os.ReadFile(fetched.Path(name))
	if err != nil {
		return err
	}
	if uint64(len(content)) != segmentSize {
		return fmt.Errorf("it has %d bytes, not %d", len(content), segmentSize)
	}
	if strconv.FormatUint(binary.NativeEndian.Uint64(content[systemIDOffset:]), 10) != systemID {
		return errors.New("it belongs to another database system")
	}

	local, err := d.newReader(timeline, segmentSize)
	if err != nil {
		return err
	}
	archived := *local
	archived.dir = fetched
	if _, err := archived.validLength(start); err != nil {
		return err
	}

	length, err := local.validLength(start)
	if err != nil {
		return err
	}
	if length > 0 { // otherwise the local file is missing, preallocated or recycled
		own, err := os.ReadFile(d.Path(name))
		if err != nil {
			return err
		}
		if !bytes.HasPrefix(content, own[:min(length, len(own))]) {
			return errLacksLocalWAL
		}
	}
	if archived.position < start+archived.segmentSize {
		return errPartialSegment
	}
	return nil
}

// validLength returns how many bytes at the start of a segment belong to complete records. Afterwards r.position is the
// end of the bytes that may belong to the next record.
func (r *recordReader) validLength(start wal.LSN) (int, error) {
	defer r.closeSegment()
	if err := r.seek(start); err != nil {
		return 0, ignoreEndOfWAL(err)
	}

	end := r.position // of a record that began in the previous segment
	err := r.scan(start, func(position wal.LSN) bool {
		end = position
		return true
	})
	return int(min(end-start, r.segmentSize)), err
}

// incompleteRecordEnd returns the end of the existing pages of the record that begins at position, if the record's
// remaining pages are missing. It returns 0 in any other case.
func (d Dir) incompleteRecordEnd(timeline uint64, position wal.LSN, segmentSize uint64) wal.LSN {
	reader, err := d.newReader(timeline, segmentSize)
	if err != nil {
		return 0
	}
	defer reader.closeSegment()
	if reader.seek(position) != nil {
		return 0
	}
	if _, err := reader.readRecord(); !lacksPage(err) {
		return 0
	}
	return reader.position
}
