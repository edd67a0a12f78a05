package text

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/status"
)

func TestAScheduledSwitchoverThatIsDueIsNotAnnouncedAsComing(t *testing.T) {
	at := time.Date(2030, 1, 1, 3, 0, 0, 0, time.UTC)
	for after, want := range map[time.Duration]string{
		-2 * time.Minute: "scheduled for 2030-01-01 03:00 UTC (in 2m), by",
		time.Minute:      "scheduled for 2030-01-01 03:00 UTC (due; it begins as soon as nothing prevents it, by 03:10 UTC at the latest), by",
	} {
		if got := scheduledNote(status.Scheduled{At: at, By: "op"}, at.Add(after)); !strings.Contains(got, want) {
			t.Errorf("%s after its time: %q, want %q", after, got, want)
		}
	}
}
