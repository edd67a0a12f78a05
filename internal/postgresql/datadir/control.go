package datadir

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

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// control is the beginning of global/pg_control.
type control struct {
	systemID           string
	state              postgresql.ControlState
	written            time.Time // to the second
	checkpoint         wal.LSN
	checkpointTimeline uint64
	redo               wal.LSN
}

// The fields of control have the same offsets in all these versions of pg_control.
const (
	minControlVersion = 1300 // PostgreSQL 13
	maxControlVersion = 1999 // any version of PostgreSQL 19
	controlLength     = 56   // bytes
)

// readControl reads pg_control. PostgreSQL may be writing it, so it is read until two consecutive
// reads agree.
func readControl(path string) (control, error) {
	const maxReads = 100
	f, err := os.Open(path)
	if err != nil {
		return control{}, err
	}
	defer f.Close()

	var previous []byte
	for range maxReads {
		b := make([]byte, controlLength)
		if _, err := f.ReadAt(b, 0); errors.Is(err, io.EOF) {
			return control{}, fmt.Errorf("%s: %w: it is too short", path, errDamaged)
		} else if err != nil {
			return control{}, err
		}
		if !bytes.Equal(b, previous) {
			previous = b
			continue
		}

		c, err := parseControl(b)
		if err != nil {
			return control{}, fmt.Errorf("%s: %w: %w", path, errDamaged, err)
		}
		return c, nil
	}
	return control{}, fmt.Errorf("%s changes too fast to be read", path)
}

// parseControl parses the beginning of ControlFileData, which is in the machine's byte order.
func parseControl(b []byte) (control, error) {
	if len(b) < controlLength {
		return control{}, fmt.Errorf("%d bytes are too few for pg_control", len(b))
	}
	order := binary.NativeEndian
	if v := order.Uint32(b[8:]); v < minControlVersion || v > maxControlVersion {
		return control{}, fmt.Errorf("pg_control version %d is not one of PostgreSQL 13 to 19", v)
	}
	return control{
		systemID:           strconv.FormatUint(order.Uint64(b), 10),
		state:              controlState(order.Uint32(b[16:])),
		written:            time.Unix(int64(order.Uint64(b[24:])), 0),
		checkpoint:         wal.LSN(order.Uint64(b[32:])),
		redo:               wal.LSN(order.Uint64(b[40:])),
		checkpointTimeline: uint64(order.Uint32(b[48:])),
	}, nil
}

// controlState converts a value of PostgreSQL's enum DBState.
func controlState(n uint32) postgresql.ControlState {
	switch n {
	case 1:
		return postgresql.ShutDown
	case 2:
		return postgresql.ShutDownInRecovery
	case 4:
		return postgresql.InCrashRecovery
	case 5:
		return postgresql.InArchiveRecovery
	case 6:
		return postgresql.InProduction
	}
	return postgresql.OtherControlState
}

// controlData is the output of pg_controldata, by label. It provides the fields whose offsets in
// pg_control differ between versions.
type controlData map[string]string

// runControlData runs pg_controldata. It fails if PostgreSQL was writing pg_control at the time.
func runControlData(ctx context.Context, programs *proc.Runner, dataDir string) (controlData, error) {
	data := controlData{}
	torn := false
	err := programs.Run(ctx, proc.Command{
		Name: "pg_controldata",
		Args: []string{"-D", dataDir},
		Env:  []string{"LC_ALL=C"},
		OnLine: func(line string) {
			label, value, _ := strings.Cut(line, ":")
			torn = torn || strings.Contains(label, "WARNING")
			data[label] = strings.TrimSpace(value)
		},
	})
	if err == nil && torn {
		err = errors.New("pg_control was being written")
	}
	return data, err
}

// timeline returns the timeline with this label, or 0.
func (c controlData) timeline(label string) uint64 {
	n, err := strconv.ParseUint(c[label], 10, 32)
	if err != nil {
		return 0
	}
	return n
}

// standbyMinimumLabels maps labels of pg_controldata to the parameters that must be at least as high
// on a hot standby as on its primary.
var standbyMinimumLabels = map[string]string{
	"max_connections setting":      "max_connections",
	"max_worker_processes setting": "max_worker_processes",
	"max_wal_senders setting":      "max_wal_senders",
	"max_prepared_xacts setting":   "max_prepared_transactions",
	"max_locks_per_xact setting":   "max_locks_per_transaction",
}

// StandbyMinimums returns the lowest values of max_connections and similar parameters with which
// this data starts as a hot standby: those of its primary, as of the WAL that it has replayed.
func (d *Dir) StandbyMinimums(ctx context.Context) (map[string]int, error) {
	data, err := runControlData(ctx, d.programs, d.Path())
	if err != nil {
		return nil, err
	}
	minimums := map[string]int{}
	for label, parameter := range standbyMinimumLabels {
		if minimums[parameter], err = strconv.Atoi(data[label]); err != nil {
			return nil, fmt.Errorf("parse %q of pg_controldata: %w", label, err)
		}
	}
	return minimums, nil
}
