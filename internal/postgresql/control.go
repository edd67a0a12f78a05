package postgresql

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"stolon/internal/postgresql/wal"
)

// control is what is read of global/pg_control.
type control struct {
	systemID           string
	state              ControlState
	written            time.Time // to the second
	checkpoint         wal.LSN
	checkpointTimeline uint64
	redo               wal.LSN
}

// Versions of pg_control that parseControl knows; the fields that it reads lie
// at the same places in all of them.
const (
	oldestControlVersion = 1300 // PostgreSQL 13
	newestControlVersion = 1999 // PostgreSQL 19, whatever it ends with
	controlBytes         = 56   // as far as parseControl looks
)

func readControl(path string) (control, error) {
	f, err := os.Open(path)
	if err != nil {
		return control{}, err
	}
	defer f.Close()
	// PostgreSQL may be writing it: two readings that agree were not torn.
	var last []byte
	for range 100 {
		b := make([]byte, controlBytes)
		if _, err := f.ReadAt(b, 0); err != nil {
			if err == io.EOF {
				return control{}, fmt.Errorf("%s: %w: it is too short", path, errDamaged)
			}
			return control{}, err
		}
		if bytes.Equal(b, last) {
			c, err := parseControl(b)
			if err != nil {
				return control{}, fmt.Errorf("%s: %w: %w", path, errDamaged, err)
			}
			return c, nil
		}
		last = b
	}
	return control{}, fmt.Errorf("%s changes too fast to be read", path)
}

// parseControl reads the beginning of ControlFileData, in the byte order of
// this machine, as PostgreSQL does.
func parseControl(b []byte) (control, error) {
	if len(b) < controlBytes {
		return control{}, fmt.Errorf("%d bytes are too few for pg_control", len(b))
	}
	order := binary.NativeEndian
	if v := order.Uint32(b[8:]); v < oldestControlVersion || v > newestControlVersion {
		return control{}, fmt.Errorf("pg_control version %d is not one of PostgreSQL 13 to 19", v)
	}
	return control{
		systemID:           strconv.FormatUint(order.Uint64(b), 10),
		state:              controlState(order.Uint32(b[16:])),
		written:            time.Unix(int64(order.Uint64(b[24:])), 0),
		checkpoint:         wal.LSN(order.Uint64(b[32:])),
		checkpointTimeline: uint64(order.Uint32(b[48:])),
		redo:               wal.LSN(order.Uint64(b[40:])),
	}, nil
}

// controlState is PostgreSQL's enum DBState.
func controlState(n uint32) ControlState {
	switch n {
	case 1:
		return ShutDown
	case 2:
		return ShutDownInRecovery
	case 4:
		return InCrashRecovery
	case 5:
		return InArchiveRecovery
	case 6:
		return InProduction
	}
	return OtherControlState
}

// needed are the lines of pg_controldata that hold what a standby must have at
// least, and the parameters that they are of.
var needed = map[string]string{
	"max_connections setting":      "max_connections",
	"max_worker_processes setting": "max_worker_processes",
	"max_wal_senders setting":      "max_wal_senders",
	"max_prepared_xacts setting":   "max_prepared_transactions",
	"max_locks_per_xact setting":   "max_locks_per_transaction",
}

// Needed returns what a standby must have at least of the parameters that it
// may not have lower than its primary, as of what it has replayed. Their places
// in pg_control differ between the versions, so PostgreSQL's own program reads it.
func (i *Instance) StandbyMinimums(ctx context.Context) (map[string]int, error) {
	control, err := i.controlData(ctx)
	if err != nil {
		return nil, err
	}
	out := map[string]int{}
	for line, name := range needed {
		if out[name], err = strconv.Atoi(control[line]); err != nil {
			return nil, fmt.Errorf("pg_controldata doesn't tell what a standby needs: %w", err)
		}
	}
	return out, nil
}

// controlData returns what pg_controldata prints. It fails where PostgreSQL was writing
// pg_control meanwhile.
func (i *Instance) controlData(ctx context.Context) (map[string]string, error) {
	out, torn := map[string]string{}, false
	err := i.run(ctx, program{name: "pg_controldata", args: []string{"-D", i.o.DataDir}, env: []string{"LC_ALL=C"}, line: func(line string) {
		name, value, _ := strings.Cut(line, ":")
		torn = torn || strings.Contains(name, "WARNING")
		out[name] = strings.TrimSpace(value)
	}})
	if err == nil && torn {
		err = errors.New("pg_control was being written")
	}
	return out, err
}
