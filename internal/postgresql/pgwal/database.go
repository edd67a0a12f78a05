package pgwal

import (
	"encoding/binary"

	"stolon/internal/postgresql/wal"
)

// The layout of a record's first block reference (XLogRecordBlockHeader and what follows it in xlogrecord.h).
const (
	blockHeaderSize       = 4
	imageHeaderSize       = 5
	compressionHeaderSize = 2
	oidSize               = 4
	// blockReferenceSize is the most that is needed to reach the database's OID, which follows the tablespace's.
	blockReferenceSize = blockHeaderSize + imageHeaderSize + compressionHeaderSize + 2*oidSize

	maxBlockID = 32   // XLR_MAX_BLOCK_ID
	hasImage   = 0x10 // BKPBLOCK_HAS_IMAGE
	hasHole    = 0x01 // BKPIMAGE_HAS_HOLE

	compressedImage         = 0x1C // BKPIMAGE_COMPRESSED
	compressedImageBefore15 = 0x02 // BKPIMAGE_IS_COMPRESSED of 14
)

// DatabaseOfNextRecord returns the OID of the database whose page is changed by the record that follows a standby's
// replay position. It returns 0 if that record changes a shared catalog or no page, or if pg_wal doesn't have it.
func (d Dir) DatabaseOfNextRecord(replayed wal.LSN, majorVersion int) (database uint32, err error) {
	segments, err := d.sizedSegments()
	if err != nil || segments.Size == 0 {
		return 0, err
	}
	timeline, err := d.TimelineAt(segments, replayed)
	if err != nil {
		return 0, err
	}
	reader, err := d.newReader(timeline, segments.Size)
	if err != nil {
		return 0, err
	}

	err = reader.scan(replayed, func(wal.LSN) bool {
		database = databaseOf(reader.head, majorVersion)
		return false
	})
	return database, err
}

// databaseOf returns the database of a record's first block, or 0 if it has none (DecodeXLogRecord in xlogreader.c).
func databaseOf(head [blockReferenceSize]byte, majorVersion int) uint32 {
	id, flags := head[0], head[1]
	if id > maxBlockID {
		return 0
	}

	compressed := byte(compressedImage)
	if majorVersion < 15 {
		compressed = compressedImageBefore15
	}
	offset := blockHeaderSize
	if flags&hasImage != 0 {
		offset += imageHeaderSize
		if info := head[offset-1]; info&hasHole != 0 && info&compressed != 0 {
			offset += compressionHeaderSize
		}
	}
	return binary.NativeEndian.Uint32(head[offset+oidSize:])
}
