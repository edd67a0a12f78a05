package pgwal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math/bits"
	"os"

	"stolon/internal/postgresql/wal"
)

// The layout of XLogPageHeaderData in xlog_internal.h and of XLogRecord in xlogrecord.h is the same in PostgreSQL 13 to
// 19, in the machine's byte order.
const (
	pageHeaderSize     = 24
	longPageHeaderSize = 40 // of the first page of a segment
	recordHeaderSize   = 24
	recordCRCOffset    = 20
	recordAlignment    = 8

	// maxSwitchOverhang is the most by which the distance to the preceding record can exceed a segment. That happens
	// after a WAL switch whose record spans two segments.
	maxSwitchOverhang = longPageHeaderSize + recordHeaderSize

	continuesRecord  = 0x1 // XLP_FIRST_IS_CONTRECORD
	overwritesRecord = 0x8 // XLP_FIRST_IS_OVERWRITE_CONTRECORD

	xlogManager        = 0    // RM_XLOG_ID
	transactionManager = 1    // RM_XACT_ID
	xlogSwitch         = 0x40 // XLOG_SWITCH, which ends its segment
)

var (
	// errEndOfWAL means that the WAL doesn't continue: a segment is missing, or a page or a record is invalid.
	errEndOfWAL = errors.New("end of WAL")
	errChecksum = fmt.Errorf("%w: incorrect checksum", errEndOfWAL)
	// errOverwritten means that a record was left incomplete by a crash, and that the next one begins on this page.
	errOverwritten = errors.New("overwritten record")
)

// A recordReader reads the records of one timeline, and validates them as recovery does (XLogReaderValidatePageHeader,
// ValidXLogRecordHeader and ValidXLogRecord in xlogreader.c). pg_waldump can't be used, because not every installation
// has it.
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
	previous    wal.LSN // the start of the last record that was read, or 0
	checksum    uint32  // of that record
	manager     byte    // the resource manager of that record
	info        byte    // its type, which that resource manager defines
	recordEnd   wal.LSN // of that record, without the padding of a WAL switch

	head [blockReferenceSize]byte // the first bytes after that record's header
}

// scan calls found with the end of each valid record that begins in the segment of from, until that returns false.
// from is the start of the segment, or the end of a record.
func (r *recordReader) scan(from wal.LSN, found func(end wal.LSN) bool) error {
	defer r.closeSegment()
	limit := from - from%r.segmentSize + r.segmentSize

	err := r.seek(from)
	for err == nil && r.position < limit {
		var isLinked bool
		if isLinked, err = r.readRecord(); isLinked && !found(r.position) {
			break
		}
	}
	return ignoreEndOfWAL(err)
}

// reaches reports whether every record that ends at or before position exists. Reading begins in the last segment in
// which a record begins before position, but not before the segment of the checkpoint.
func (r *recordReader) reaches(checkpoint, position wal.LSN) (bool, error) {
	defer r.closeSegment()

	for number := (position - 1) / r.segmentSize; ; number-- {
		err := r.seek(number * r.segmentSize)
		if err == nil && r.position < position {
			break
		}
		if err := ignoreEndOfWAL(err); err != nil || number <= checkpoint/r.segmentSize {
			return false, err
		}
	}

	for r.position < position {
		_, err := r.readRecord()
		if errors.Is(err, errChecksum) {
			return r.position > position, nil // the record ends there
		} else if err != nil {
			return r.position >= position, ignoreEndOfWAL(err) // the record, if any, ends later
		}
	}
	return true, nil
}

// seek moves to the first record that begins at or after from, and finds the preceding record, to which the first
// record must link.
func (r *recordReader) seek(from wal.LSN) error {
	if err := r.move(from); err != nil {
		return err
	}
	start, next := r.precedingRecord()
	endsSegment := next != 0 && next%r.segmentSize == 0 // as the rest of a switch record does
	r.previous = 0
	if next == r.position || endsSegment {
		r.previous, r.position = start, next
	}
	return nil
}

func (r *recordReader) move(from wal.LSN) error {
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
		if r.position = align(r.position+remaining, recordAlignment); r.position < page+r.pageSize {
			return nil
		}
	}
	return errEndOfWAL
}

// precedingRecord returns the start of the last record that begins before the reader's position, and the position that
// follows it. Both results are 0 if that record can't be read for any reason, so that the records after an unreadable
// one still count.
//
// The rest of a partly written page may have stale records: those of a recycled segment, or the copies of the last page
// with which a promotion fills its segment (XLogFileCopy in xlog.c). Their checksums are valid, so only their links
// distinguish them.
func (r *recordReader) precedingRecord() (start, next wal.LSN) {
	earlier := *r
	earlier.file, earlier.previous = nil, 0
	defer earlier.closeSegment()

	// Find the last page on which a record begins before the position.
	for page := align(r.position, r.pageSize); earlier.position >= min(r.position, page+r.pageSize); {
		page -= r.pageSize
		if earlier.openSegment(page) != nil {
			return 0, 0
		}
		_, remaining, err := earlier.loadPage(page)
		if err != nil {
			return 0, 0
		}
		earlier.position = align(earlier.position+remaining, recordAlignment)
	}

	for earlier.position < r.position {
		var err error
		if earlier.position%r.pageSize == 0 { // the position may be the end of this page's header
			_, _, err = earlier.loadPage(earlier.position)
		} else {
			_, err = earlier.readRecord()
		}
		if err != nil {
			return 0, 0
		}
	}
	return earlier.previous, earlier.position
}

// readRecord reads the next record. isLinked reports whether a valid record counts as part of the WAL. If the preceding
// record is known, the record must link to it. Otherwise any link is accepted that reaches back at most a segment; the
// stale records in a recycled segment link to earlier positions. After an error, r.position is the end of the bytes
// that may belong to the record.
func (r *recordReader) readRecord() (isLinked bool, err error) {
	if r.position%r.pageSize == 0 {
		if _, remaining, err := r.loadPage(r.position); err != nil {
			return false, err
		} else if remaining != 0 {
			return false, errEndOfWAL
		}
	}
	order, start := binary.NativeEndian, r.position
	length := wal.LSN(order.Uint32(r.page[start-r.pageAddress:])) // never split, being aligned
	if length < recordHeaderSize {
		return false, errEndOfWAL
	}

	var header []byte
	err = r.read(recordHeaderSize, length, func(part []byte) { header = append(header, part...) })
	if err != nil {
		return false, ignoreOverwritten(err)
	}
	link := wal.LSN(order.Uint64(header[8:]))
	if r.previous != 0 && link != r.previous {
		r.position = start
		return false, errEndOfWAL
	}

	table, crc, rest := crc32.MakeTable(crc32.Castagnoli), uint32(0), length-recordHeaderSize
	var head [blockReferenceSize]byte
	headLength := 0
	err = r.read(rest, rest, func(part []byte) {
		headLength += copy(head[headLength:], part)
		crc = crc32.Update(crc, table, part)
	})
	if err != nil {
		return false, ignoreOverwritten(err)
	}
	r.position = align(r.position, recordAlignment)
	if crc32.Update(crc, table, header[:recordCRCOffset]) != order.Uint32(header[recordCRCOffset:]) {
		return false, errChecksum
	}

	r.recordEnd = r.position
	r.head = head
	r.manager = header[17]
	r.info = header[16] & 0xF0
	if r.manager == xlogManager && r.info == xlogSwitch {
		r.position = align(r.position, r.segmentSize)
	}
	isLinked = r.previous != 0 || start-link <= r.segmentSize+maxSwitchOverhang
	r.previous = start
	r.checksum = order.Uint32(header[recordCRCOffset:])
	return isLinked, nil
}

// read passes the next n bytes of a record to use, page by page. remaining is the number of bytes of the record that
// have not been read yet.
func (r *recordReader) read(n, remaining wal.LSN, use func(part []byte)) error {
	for n > 0 {
		if r.position%r.pageSize == 0 {
			flags, continued, err := r.loadPage(r.position)
			switch {
			case err != nil:
				return err
			case flags&overwritesRecord != 0:
				return errOverwritten
			case continued != remaining:
				return errEndOfWAL
			}
		}

		offset := r.position - r.pageAddress
		size := min(n, r.pageSize-offset)
		use(r.page[offset : offset+size])
		r.position += size
		remaining -= size
		n -= size
	}
	return nil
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

// align rounds a position up to a multiple of size, which is a power of two.
func align(position, size wal.LSN) wal.LSN { return (position + size - 1) &^ (size - 1) }

// lacksPage reports whether readRecord has failed because the WAL ends before the record does. A record with a wrong
// checksum has all of its pages.
func lacksPage(err error) bool { return errors.Is(err, errEndOfWAL) && !errors.Is(err, errChecksum) }

func ignoreEndOfWAL(err error) error {
	if errors.Is(err, errEndOfWAL) {
		return nil
	}
	return err
}

func ignoreOverwritten(err error) error {
	if errors.Is(err, errOverwritten) {
		return nil
	}
	return err
}
