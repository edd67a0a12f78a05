package client

import (
	"strings"
	"testing"
)

func TestWaitEventsOfRecoveryConflicts(t *testing.T) {
	for event, want := range map[string]bool{
		"IPC:RecoveryConflictSnapshot": true,
		"Lock:relation":                true,
		"BufferPin:BufferPin":          true, // until PostgreSQL 18
		"Buffer:BufferCleanup":         true,
		"Buffer:BufferExclusive":       false,
		"IO:DataFileRead":              false,
		"Activity:RecoveryWalStream":   false,
		":":                            false,
	} {
		kind, name, _ := strings.Cut(event, ":")
		if got := isRecoveryConflict(kind, name); got != want {
			t.Errorf("isRecoveryConflict(%s) = %t, want %t", event, got, want)
		}
	}
}
