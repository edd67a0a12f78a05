// Package pgcontrol reads global/pg_control. Start with Read, which parses the fields that are at the same offsets in
// all versions. RunControlData gets the others from pg_controldata. Only PostgreSQL writes the file.
package pgcontrol

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// File is the beginning of global/pg_control.
type File struct {
	SystemID           string
	State              postgresql.ControlState
	Written            time.Time // to the second
	Checkpoint         wal.LSN
	CheckpointTimeline uint64
	Redo               wal.LSN
}

// The fields of File have the same offsets in all these versions of pg_control.
const (
	minControlVersion = 1300 // PostgreSQL 13
	maxControlVersion = 1999 // any version of PostgreSQL 19
	controlLength     = 56   // bytes
)

// Read reads the pg_control of a data directory. PostgreSQL may be writing it, so it is read until two consecutive
// reads agree.
func Read(dataDir string) (File, error) {
	const maxReads = 100
	path := filepath.Join(dataDir, layout.ControlFile)
	f, err := os.Open(path)
	if err != nil {
		return File{}, err
	}
	defer f.Close()

	var previous []byte
	for range maxReads {
		b := make([]byte, controlLength)
		if _, err := f.ReadAt(b, 0); errors.Is(err, io.EOF) {
			return File{}, fmt.Errorf("%s: %w: it is too short", path, postgresql.ErrDamaged)
		} else if err != nil {
			return File{}, err
		}
		if !bytes.Equal(b, previous) {
			previous = b
			continue
		}

		c, err := parseControl(b)
		if err != nil {
			return File{}, fmt.Errorf("%s: %w: %w", path, postgresql.ErrDamaged, err)
		}
		return c, nil
	}
	return File{}, fmt.Errorf("%s changes too fast to be read", path)
}

// parseControl parses the beginning of ControlFileData in pg_control.h, which is in the machine's byte order.
func parseControl(b []byte) (File, error) {
	if len(b) < controlLength {
		return File{}, fmt.Errorf("%d bytes are too few for pg_control", len(b))
	}
	order := binary.NativeEndian
	if v := order.Uint32(b[8:]); v < minControlVersion || v > maxControlVersion {
		return File{}, fmt.Errorf("pg_control version %d is not one of PostgreSQL 13 to 19", v)
	}
	return File{
		SystemID:           strconv.FormatUint(order.Uint64(b), 10),
		State:              controlState(order.Uint32(b[16:])),
		Written:            time.Unix(int64(order.Uint64(b[24:])), 0),
		Checkpoint:         wal.LSN(order.Uint64(b[32:])),
		Redo:               wal.LSN(order.Uint64(b[40:])),
		CheckpointTimeline: uint64(order.Uint32(b[48:])),
	}, nil
}

// controlState converts a value of the enum DBState in pg_control.h.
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

// ControlData is the output of pg_controldata, by label (main in pg_controldata.c). It provides the fields whose
// offsets in pg_control differ between versions.
type ControlData map[string]string

// RunControlData runs pg_controldata. It fails if PostgreSQL was writing pg_control at the time.
func RunControlData(ctx context.Context, programs *proc.Runner, dataDir string) (ControlData, error) {
	data := ControlData{}
	torn := false
	err := programs.Run(ctx, proc.Command{
		Name: "pg_controldata",
		Args: []string{"-D", dataDir},
		Env:  []string{"LC_ALL=C"},
		OnLine: func(line string) {
			label, value, _ := strings.Cut(line, ":")
			// Older versions print "WARNING: ...", and newer ones "pg_controldata: warning: ...".
			torn = torn || strings.Contains(strings.ToLower(line), "warning:")
			data[label] = strings.TrimSpace(value)
		},
	})
	if err == nil && torn {
		err = errors.New("pg_control was being written, or is damaged")
	}
	return data, err
}

// Timeline returns the timeline with this label, or 0.
func (c ControlData) Timeline(label string) uint64 {
	n, err := strconv.ParseUint(c[label], 10, 32)
	if err != nil {
		return 0
	}
	return n
}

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
