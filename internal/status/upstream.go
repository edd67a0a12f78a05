package status

import (
	"cmp"
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// Upstream describes the external primary of a standby cluster.
type Upstream struct {
	// Address has the hosts and ports of primaryConninfo. Address is "" if primaryConninfo names no host, or if the
	// cluster follows only an archive.
	Address string `json:"address,omitempty"`
	// Streaming reports that the master is connected to the primary, and that no message from the primary is overdue.
	Streaming bool `json:"streaming"`
	// LastHeard is how long ago the master last got a message from the primary, or WAL from its archive. It is nil if
	// the master doesn't report, or its keeper has seen nothing arrive since it was started or elected.
	LastHeard *Seconds `json:"lastHeardSeconds,omitempty"`
	// LastCommit is when the last transaction that the master has replayed ended, by the primary's clock.
	LastCommit time.Time `json:"lastCommit,omitzero"`
	// Text describes the other fields in sentences.
	Text string `json:"text"`
}

// upstream describes the external primary. It returns nil unless the master follows one.
func (b *builder) upstream() *Upstream {
	if !b.status.StandbyCluster || b.master.Spec.FollowConfig == nil {
		return nil
	}
	settings := b.master.Spec.FollowConfig.StandbySettings
	master, _ := b.status.masterKeeper()
	report := b.reportOf(master)

	u := &Upstream{
		Address:    settings.PrimaryAddress(),
		Streaming:  report.ReceiverUp && !report.Upstream.Overdue,
		LastCommit: report.Upstream.LastCommit,
	}
	silence := b.upstreamSilence(master)
	if report.Upstream.Heard {
		u.LastHeard = seconds(silence)
	}

	name, state := cmp.Or(u.Address, "the server in primaryConninfo"), "not streaming"
	if u.Streaming {
		state = "streaming"
	}
	switch {
	case report.Upstream == cluster.Upstream{}:
		state = "the master doesn't report when it was last heard"
	case settings.Conninfo() == "" && report.Upstream.Heard:
		state = "its last WAL arrived " + FormatDuration(silence) + " ago"
	case settings.Conninfo() == "":
		state = "no WAL has arrived for at least " + FormatDuration(silence)
	case report.Upstream.Heard:
		state += ", last heard " + FormatDuration(silence) + " ago"
	default:
		state += ", not heard for at least " + FormatDuration(silence)
	}
	if settings.Conninfo() == "" {
		name = "the primary's archive"
	}

	u.Text = fmt.Sprintf("Upstream: %s; %s.", name, state)
	if !u.LastCommit.IsZero() {
		u.Text += " The last replayed commit is of " + u.LastCommit.UTC().Format("2006-01-02 15:04:05 MST") + "."
	}
	return u
}

// upstreamSilence returns the time since the master is last known to have received anything from the external primary.
func (b *builder) upstreamSilence(master Keeper) time.Duration {
	return b.reportOf(master).Upstream.Silence + master.LastSeen.Duration()
}

// upstreamProblems reports that a standby cluster receives no WAL from its primary.
func upstreamProblems(b *builder, master Keeper) []event.Problem {
	upstream := b.reportOf(master).Upstream
	stage, stalled := b.stall(master, cluster.StageReceive)
	if !b.status.StandbyCluster || (!stalled && !upstream.Overdue) {
		return nil
	}

	duration := FormatDuration(max(stage.Idle, b.upstreamSilence(master)))
	if !upstream.Heard {
		duration = "at least " + duration
	}
	p := event.PrimaryLost.Problem(duration, because(stage)).With(stallRemedy(master, stage))
	if b.Pause == nil && (stage.Cause == "" || stage.Cause == cluster.WaitsForUpstream) {
		p = p.With(event.Action{
			Do:         "accept writes here, if the primary is lost and accepts none",
			Command:    "stolonctl promote",
			LastResort: true,
		})
	}
	return []event.Problem{p}
}
