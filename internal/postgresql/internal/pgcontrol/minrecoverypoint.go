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

// MinRecoveryTimeline returns the timeline of the minimum recovery point, or 0 if there is none.
func (c ControlData) MinRecoveryTimeline() uint64 {
	return c.Timeline("Min recovery ending loc's timeline")
}

// SetMinRecoveryPoint durably moves the minimum recovery point of a stopped instance along its timeline. It fails
// without a change unless pg_control has that timeline, the position from, and a correct checksum.
func SetMinRecoveryPoint(dataDir string, timeline uint64, from, to wal.LSN) error {
	f, err := os.OpenFile(filepath.Join(dataDir, layout.ControlFile), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()

	sector := make([]byte, sectorSize)
	if _, err := io.ReadFull(f, sector); err != nil {
		return fmt.Errorf("read %s: %w", f.Name(), err)
	}
	if err := setMinRecoveryPoint(sector, timeline, from, to); err != nil {
		return fmt.Errorf("%s: %w", f.Name(), err)
	}

	// The file is written in place, as PostgreSQL does, which also works on a full volume.
	if _, err := f.WriteAt(sector, 0); err != nil {
		return err
	}
	return f.Sync()
}

// setMinRecoveryPoint changes the first sector of pg_control. It finds the fields by their values, because their
// offsets depend on the version and the platform.
func setMinRecoveryPoint(sector []byte, timeline uint64, from, to wal.LSN) error {
	order := binary.NativeEndian
	end, ok := checksumOffset(sector)
	if !ok {
		return errors.New("its checksum is incorrect")
	}

	fields := sector[controlLength:end]
	value := order.AppendUint32(order.AppendUint64(nil, uint64(from)), uint32(timeline))
	if n := bytes.Count(fields, value); n != 1 {
		return fmt.Errorf("%d fields have the position %s and the timeline %d, want 1", n, from, timeline)
	}

	order.PutUint64(fields[bytes.Index(fields, value):], uint64(to))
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
