package pgwal

import (
	"encoding/binary"

	"stolon/internal/postgresql/wal"
)

const (
	xlogNextOID = 0x30 // XLOG_NEXTOID
	// oidsPerReservation is how many OIDs such a record reserves (VAR_OID_PREFETCH in varsup.c).
	oidsPerReservation = 8192

	topLevelXIDBlock = 252 // XLR_BLOCK_ID_TOPLEVEL_XID, which is followed by a transaction ID
	topLevelXIDSize  = 5
	shortDataHeader  = 2 // SizeOfXLogRecordDataHeaderShort
)

// FirstReservedOID returns the first OID that a timeline reserves after from, which is the end of a record. found is
// false if its WAL ends without a reservation (GetNewObjectId in varsup.c).
func (d Dir) FirstReservedOID(timeline uint64, from wal.LSN) (oid uint32, found bool, err error) {
	segments, err := d.sizedSegments()
	if err != nil || segments.Size == 0 {
		return 0, false, err
	}
	reader, err := d.newReader(timeline, segments.Size)
	if err != nil {
		return 0, false, err
	}
	defer reader.closeSegment()

	for err = reader.seek(from); err == nil; {
		if _, err = reader.readRecord(); err == nil && reader.manager == xlogManager && reader.info == xlogNextOID {
			return reservationEnd(reader.head[:]) - oidsPerReservation, true, nil
		}
	}
	return 0, false, ignoreEndOfWAL(err)
}

// reservationEnd returns the data of a record that reserves OIDs. With wal_level logical, the first record of a
// subtransaction names its parent before that (XLogRecordAssemble in xloginsert.c).
func reservationEnd(head []byte) uint32 {
	if head[0] == topLevelXIDBlock {
		head = head[topLevelXIDSize:]
	}
	return binary.NativeEndian.Uint32(head[shortDataHeader:])
}
