package walrestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"stolon/internal/postgresql/wal"
)

// The layout of WAL, which is the same in all supported versions on 64-bit systems.
const (
	// Offsets in the header of each page, and its size.
	pageAddressOffset = 8
	remainderOffset   = 16 // of the length of a record's remainder from the previous page
	pageHeaderSize    = 24

	// Further offsets in the header of a segment's first page, and its size.
	systemIDOffset    = 24
	segmentSizeOffset = 32
	pageSizeOffset    = 36
	longHeaderSize    = 40

	// The header of a record begins with the record's length, and ends with its checksum.
	checksumOffset   = 20
	recordHeaderSize = 24
	recordAlignment  = 8
)

// checkSegment returns an error unless archived is the system's segment with that name, and has all the WAL that is
// in local, the file that it would replace. What it has beyond that is validated by PostgreSQL.
func checkSegment(name string, archived, local []byte, systemID [8]byte) error {
	theirs, _, err := pageContents(name, archived, systemID)
	if err != nil {
		return err
	}
	ours, lastPage, err := pageContents(name, local, systemID)
	if err != nil {
		return nil // the local file is missing, preallocated or recycled
	}

	// Only the last page may be partly written. Earlier ones also count if they end in an abandoned record.
	end := max(lastPage, endOfRecords(ours, int(binary.NativeEndian.Uint32(local[remainderOffset:]))))
	if !bytes.HasPrefix(theirs, ours[:end]) {
		return errors.New("it lacks WAL that this standby has received")
	}
	return nil
}

// pageContents returns a segment's written pages without their headers, and the offset of the last one in the result.
func pageContents(name string, segment []byte, systemID [8]byte) (contents []byte, lastPage int, err error) {
	if len(segment) < longHeaderSize || int(binary.NativeEndian.Uint32(segment[segmentSizeOffset:])) != len(segment) {
		return nil, 0, fmt.Errorf("it is truncated or not WAL (%d bytes)", len(segment))
	}
	if [8]byte(segment[systemIDOffset:]) != systemID {
		return nil, 0, errors.New("it belongs to another database system")
	}
	pageSize := int(binary.NativeEndian.Uint32(segment[pageSizeOffset:]))
	_, start, err := wal.ParseSegmentName(name, uint64(len(segment)))
	if err != nil || pageSize <= longHeaderSize || len(segment)%pageSize != 0 {
		return nil, 0, errors.New("its header is invalid")
	}

	contents = make([]byte, 0, len(segment))
	for offset, headerSize := 0, longHeaderSize; offset < len(segment); offset += pageSize {
		page := segment[offset : offset+pageSize]
		if binary.NativeEndian.Uint64(page[pageAddressOffset:]) != uint64(start)+uint64(offset) {
			break
		}
		lastPage = len(contents)
		contents = append(contents, page[headerSize:]...)
		headerSize = pageHeaderSize
	}
	if len(contents) == 0 {
		return nil, 0, errors.New("it has the content of another segment")
	}
	return contents, lastPage, nil
}

// endOfRecords returns where the consecutive intact records in contents end. The first begins after remainder bytes.
func endOfRecords(contents []byte, remainder int) int {
	if remainder > len(contents) {
		return 0
	}

	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	for end := remainder; ; {
		start := (end + recordAlignment - 1) / recordAlignment * recordAlignment
		if start+recordHeaderSize > len(contents) {
			return end
		}
		record := contents[start:]
		length := int(binary.NativeEndian.Uint32(record))
		if length < recordHeaderSize || length > len(record) {
			return end
		}

		sum := crc32.Checksum(record[recordHeaderSize:length], castagnoli)
		sum = crc32.Update(sum, castagnoli, record[:checksumOffset])
		if sum != binary.NativeEndian.Uint32(record[checksumOffset:]) {
			return end
		}
		end = start + length
	}
}
