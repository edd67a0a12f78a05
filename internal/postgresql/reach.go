package postgresql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/bits"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/postgresql/wal"
)

// Reaches reports whether the data directory, which no postmaster uses, holds
// every record that ends at or before position.
func (i *Instance) HasWALUpTo(ctx context.Context, position wal.LSN) (bool, error) {
	control, err := readControl(filepath.Join(i.o.DataDir, "global", "pg_control"))
	if err != nil {
		return false, err
	}
	if control.checkpoint >= position {
		return true, nil
	}
	files, err := readWALDir(i.walDir(), 0)
	if err != nil || len(files.names) == 0 {
		return false, err
	}
	if files.segmentSize, err = i.segmentSize(files.names); err != nil || files.segmentSize == 0 {
		return false, err
	}
	last := position - 1
	for _, timeline := range files.timelinesAt(last) {
		complete, err := i.readsWAL(ctx, files, timeline, control.checkpoint, position)
		if complete || err != nil {
			return complete, err
		}
	}
	return false, nil
}

// segmentSize returns the size of a WAL segment, 0 where none is whole: somebody may have
// emptied some to make room on a full disk.
func (i *Instance) segmentSize(names []string) (uint64, error) {
	for _, name := range names {
		segment, err := os.Stat(filepath.Join(i.walDir(), name))
		if err != nil {
			return 0, err
		}
		if size := uint64(segment.Size()); size >= 1<<20 && bits.OnesCount64(size) == 1 {
			return size, nil
		}
	}
	return 0, nil
}

// What pg_waldump says of WAL that has a gap or ends early. Everything else that
// it fails for says nothing of the WAL.
const (
	waldumpGap   = "error in WAL record at "
	waldumpEmpty = "could not find a valid record after " // nor a gap that it could tell
)

// readsWAL reports whether PostgreSQL finds WAL of the timeline without a gap up to
// the position. A record that goes on behind it is no gap. It reads from the
// last segment that a record begins in, which is not before the checkpoint's.
func (i *Instance) readsWAL(ctx context.Context, files walFiles, timeline uint64, checkpoint, to wal.LSN) (bool, error) {
	size := wal.LSN(files.segmentSize)
	last := filepath.Join(i.walDir(), wal.SegmentName(timeline, to-1, files.segmentSize))
	for from := (to - 1) / size; from >= checkpoint/size; from-- {
		first := filepath.Join(i.walDir(), wal.SegmentName(timeline, from*size, files.segmentSize))
		if written, err := isWritten(first); !written || err != nil {
			return false, err
		}
		err := i.run(ctx, program{name: "pg_waldump", args: []string{"--quiet", "--end", to.String(), first, last}, env: []string{"LC_ALL=C"}})
		if err == nil {
			return true, nil
		}
		var exit *exec.ExitError
		told := errors.As(err, &exit) && exit.ExitCode() == 1
		switch {
		case told && strings.Contains(err.Error(), waldumpGap):
			i.log.Debug("WAL is missing", zap.String("from", first), zap.Stringer("to", to), zap.Error(err))
			return false, nil
		case !told || !strings.Contains(err.Error(), waldumpEmpty):
			return false, fmt.Errorf("read the WAL up to %s: %w", to, err)
		}
		if from == 0 {
			break
		}
	}
	return false, nil
}

// isWritten reports whether there is a segment that begins with a page of WAL;
// PostgreSQL makes segments of zeros in advance.
func isWritten(path string) (bool, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	magic := make([]byte, 2)
	if _, err := io.ReadFull(f, magic); errors.Is(err, io.EOF) {
		return false, nil // somebody has emptied it
	} else if err != nil {
		return false, fmt.Errorf("read %s: %w", path, err)
	}
	return magic[0] != 0 || magic[1] != 0, nil
}
