package pgcontrol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/wal"
)

// sectorSize is PG_CONTROL_MAX_SAFE_SIZE: ControlFileData fits into that many bytes, which a disk writes atomically.
const sectorSize = 512

// MinRecoveryPoint returns the position from which a standby considers the data consistent, or 0 if there is none.
func (c ControlData) MinRecoveryPoint() (wal.LSN, error) {
	position, err := wal.ParseLSN(c["Minimum recovery ending location"])
	if err != nil {
		return 0, fmt.Errorf("parse the output of pg_controldata: %w", err)
	}
	return position, nil
}

// ClearMinRecoveryPoint durably sets the minimum recovery point of a stopped instance to 0. position and timeline are
// the current values. The timeline stays, because it is the only record in pg_control of the last promotion.
//
// It fails without a change if pg_control doesn't have these values or a correct checksum.
func ClearMinRecoveryPoint(dataDir string, position wal.LSN, timeline uint64) error {
	f, err := os.OpenFile(filepath.Join(dataDir, layout.ControlFile), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()

	sector := make([]byte, sectorSize)
	if _, err := io.ReadFull(f, sector); err != nil {
		return fmt.Errorf("read %s: %w", f.Name(), err)
	}
	if err := clearMinRecoveryPoint(sector, position, timeline); err != nil {
		return fmt.Errorf("%s: %w", f.Name(), err)
	}

	// The file is written in place, as PostgreSQL does, which also works on a full volume.
	if _, err := f.WriteAt(sector, 0); err != nil {
		return err
	}
	return f.Sync()
}

// clearMinRecoveryPoint changes the first sector of pg_control. It finds the fields by their values, because their
// offsets depend on the version and the platform.
func clearMinRecoveryPoint(sector []byte, position wal.LSN, timeline uint64) error {
	order := binary.NativeEndian
	end, ok := checksumOffset(sector)
	if !ok {
		return errors.New("its checksum is incorrect")
	}

	fields := sector[controlLength:end]
	value := order.AppendUint32(order.AppendUint64(nil, uint64(position)), uint32(timeline))
	if n := bytes.Count(fields, value); n != 1 {
		return fmt.Errorf("%d fields have the position %s and the timeline %d, want 1", n, position, timeline)
	}

	order.PutUint64(fields[bytes.Index(fields, value):], 0)
	order.PutUint32(sector[end:], checksum(sector[:end]))
	return nil
}

// checksumOffset returns the offset of the checksum, which is the last field. PostgreSQL pads the file with zeros.
func checksumOffset(sector []byte) (offset int, ok bool) {
	lastByte := len(bytes.TrimRight(sector, "\x00")) - 1
	offset = lastByte / crc32.Size * crc32.Size
	return offset, offset > controlLength && binary.NativeEndian.Uint32(sector[offset:]) == checksum(sector[:offset])
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
