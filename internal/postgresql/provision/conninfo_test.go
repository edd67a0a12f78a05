package provision

import (
	"strings"
	"testing"

	"stolon/internal/postgresql"
)

func TestConninfoTurnsOffTheIdleTimeoutWhereItExists(t *testing.T) {
	for major, want := range map[int]bool{13: false, 14: true, 18: true} {
		got := conninfo(postgresql.Source{Major: major}, "postgres")
		if strings.Contains(got, "idle_session_timeout=0") != want {
			t.Errorf("for PostgreSQL %d got %q, want the option: %t", major, got, want)
		}
	}
}
