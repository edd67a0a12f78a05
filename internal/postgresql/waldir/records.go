package waldir

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"math/bits"
	"os"

	"stolon/internal/postgresql/wal"
)

// The layout of XLogPageHeaderData and XLogRecord is the same in PostgreSQL 13 to 19, in the machine's byte order.
const (
	pageHeaderSize     = 24
	longPageHeaderSize = 40 // of the first page of a segment
	recordHeaderSize   = 24
	recordCRCOffset    = 20
	recordAlignment    = 8

	continuesRecord  = 0x1 // XLP_FIRST_IS_CONTRECORD
	overwritesRecord = 0x8 // XLP_FIRST_IS_OVERWRITE_CONTRECORD
)

var (
	// errEndOfWAL means that the WAL doesn't continue: a segment is missing, or a page or a record is invalid.
	errEndOfWAL = errors.New("end of WAL")
	// errOverwritten means that a record was left incomplete by a crash, and that the next one begins on this page.
	errOverwritten = errors.New("overwritten record")
)

// A recordReader reads the records of one timeline, and validates them as recovery does. pg_waldump can't be used,
// because not every installation has it.
type recordReader struct {
	dir         Dir
	timeline    uint64
	switchPoint wal.LSN // where the timeline begins
	segmentSize wal.LSN
	pageSize    wal.LSN // known once a segment is open

	file        *os.File
	page        []byte
	pageAddress wal.LSN
	position    wal.LSN // of the next byte to read
}

// scan calls found with the end of each valid record that begins in the segment of from, until that returns false.
// from is the start of the segment, or the end of a record.
func (r *recordReader) scan(from wal.LSN, found func(end wal.LSN) bool) error {
	defer r.closeSegment()
	limit := from - from%r.segmentSize + r.segmentSize

	err := r.seek(from)
	var previous wal.LSN
	for err == nil && r.position < limit {
		var start, link wal.LSN
		start, link, err = r.readRecord()
		if errors.Is(err, errOverwritten) {
			err = nil
			continue
		}
		if err != nil || (previous != 0 && link != previous) {
			break
		}

		// The rest of a partly written page has the old records of a recycled segment. They link to a position that
		// is more than a segment earlier.
		isLinked := previous != 0 || start-link <= r.segmentSize
		if isLinked && !found(r.position) {
			break
		}
		previous = start
	}
	if errors.Is(err, errEndOfWAL) {
		return nil
	}
	return err
}

// seek moves to the first record that begins at or after from.
func (r *recordReader) seek(from wal.LSN) error {
	if err := r.openSegment(from); err != nil {
		return err
	}
	if _, _, err := r.loadPage(from - from%r.pageSize); err != nil || from%r.pageSize != 0 {
		r.position = from
		return err
	}

	for page := from; page < from+r.segmentSize; page += r.pageSize {
		_, remaining, err := r.loadPage(page)
		if err != nil {
			return err
		}
		if r.position = align(r.position + remaining); r.position < page+r.pageSize {
			return nil
		}
	}
	return errEndOfWAL
}

// readRecord reads the next record, and returns its start and that of the record to which it links.
func (r *recordReader) readRecord() (start, link wal.LSN, err error) {
	if r.position%r.pageSize == 0 {
		if _, remaining, err := r.loadPage(r.position); err != nil {
			return 0, 0, err
		} else if remaining != 0 {
			return 0, 0, errEndOfWAL
		}
	}
	start = r.position
	length := wal.LSN(binary.NativeEndian.Uint32(r.page[start-r.pageAddress:])) // never split, being aligned
	if length < recordHeaderSize {
		return 0, 0, errEndOfWAL
	}

	header := make([]byte, 0, recordHeaderSize)
	table, crc := crc32.MakeTable(crc32.Castagnoli), uint32(0)
	for remaining := length; remaining > 0; {
		part, err := r.readPart(remaining)
		if err != nil {
			return 0, 0, err
		}
		remaining -= wal.LSN(len(part))

		n := min(len(part), recordHeaderSize-len(header))
		header = append(header, part[:n]...)
		crc = crc32.Update(crc, table, part[n:])
	}
	if crc32.Update(crc, table, header[:recordCRCOffset]) != binary.NativeEndian.Uint32(header[recordCRCOffset:]) {
		return 0, 0, errEndOfWAL
	}
	r.position = align(r.position)
	return start, wal.LSN(binary.NativeEndian.Uint64(header[8:])), nil
}

// readPart returns as many of the remaining bytes of a record as one page has.
func (r *recordReader) readPart(remaining wal.LSN) ([]byte, error) {
	if r.position%r.pageSize == 0 {
		flags, continued, err := r.loadPage(r.position)
		switch {
		case err != nil:
			return nil, err
		case flags&overwritesRecord != 0:
			return nil, errOverwritten
		case continued != remaining:
			return nil, errEndOfWAL
		}
	}

	offset := r.position - r.pageAddress
	part := r.page[offset:min(offset+remaining, r.pageSize)]
	r.position += wal.LSN(len(part))
	return part, nil
}

// loadPage reads the page at address, and moves past its header. It returns the page's flags, and how many bytes
// remain of a record that began on an earlier page.
func (r *recordReader) loadPage(address wal.LSN) (flags uint16, remaining wal.LSN, err error) {
	offset := address % r.segmentSize
	headerSize := wal.LSN(pageHeaderSize)
	if offset == 0 {
		headerSize = longPageHeaderSize
		if err := r.openSegment(address); err != nil {
			return 0, 0, err
		}
	}
	if err := r.readAt(r.page, offset); err != nil {
		return 0, 0, err
	}

	// A recycled segment has the pages of another address, or of an abandoned timeline.
	order := binary.NativeEndian
	isOtherTimeline := address >= r.switchPoint && uint64(order.Uint32(r.page[4:])) != r.timeline
	if wal.LSN(order.Uint64(r.page[8:])) != address || isOtherTimeline {
		return 0, 0, errEndOfWAL
	}

	r.pageAddress = address
	r.position = address + headerSize
	if flags = order.Uint16(r.page[2:]); flags&continuesRecord != 0 {
		remaining = wal.LSN(order.Uint32(r.page[16:]))
	}
	return flags, remaining, nil
}

// openSegment opens the segment that contains position, and reads the size of its pages.
func (r *recordReader) openSegment(position wal.LSN) (err error) {
	r.closeSegment()
	r.file, err = os.Open(r.dir.Path(wal.SegmentName(r.timeline, position, uint64(r.segmentSize))))
	if errors.Is(err, fs.ErrNotExist) {
		return errEndOfWAL
	} else if err != nil {
		return err
	}

	header := make([]byte, longPageHeaderSize)
	if err := r.readAt(header, 0); err != nil {
		return err
	}
	const minPageSize, maxPageSize = 1 << 10, 1 << 16
	size := binary.NativeEndian.Uint32(header[36:])
	if size < minPageSize || size > maxPageSize || bits.OnesCount32(size) != 1 {
		return errEndOfWAL // a new segment has only zeros
	}
	r.pageSize = wal.LSN(size)
	r.page = make([]byte, size)
	return nil
}

func (r *recordReader) readAt(b []byte, offset wal.LSN) error {
	_, err := r.file.ReadAt(b, int64(offset))
	if errors.Is(err, io.EOF) {
		return errEndOfWAL // the segment was truncated
	}
	return err
}

func (r *recordReader) closeSegment() {
	if r.file != nil {
		_ = r.file.Close() // it was only read
		r.file = nil
	}
}

func align(position wal.LSN) wal.LSN {
	return (position + recordAlignment - 1) &^ (recordAlignment - 1)
}
