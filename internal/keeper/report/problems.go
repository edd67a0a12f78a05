package report

import (
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/assess"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// stepFailure returns the last failure of a step, or the zero value unless that concerns the keeper's current DB.
func (r *Reporter) stepFailure(s snapshot.Snapshot) progress.StepFailure {
	if failure, db := r.opts.Progress.StepFailure(), s.Cluster.DB(); db != nil && failure.DB == db.UID {
		return failure
	}
	return progress.StepFailure{}
}

// problems returns the problems of the keeper's DB.
func (r *Reporter) problems(s snapshot.Snapshot) []event.Problem {
	if s.Cluster.DB() == nil {
		return nil
	}

	var found []event.Problem
	add := func(code event.Code, text string) { found = append(found, event.NewProblem(code, text)) }

	if failure := r.stepFailure(s); failure.Problem != "" && failure.Source.DB == "" {
		add(event.StepFails, failure.Problem)
	}
	for _, failure := range []string{r.opts.Progress.SlotError(), s.State.Maintenance.PasswordError} {
		if failure != "" && s.Sample() != nil {
			add(event.StepFails, failure)
		}
	}

	switch login := s.Instance.Login(); {
	case login.Failure == cluster.LoginNoSocket:
		found = append(found, event.NoSocket.Problem())
	case login.Failure != cluster.LoginRejected: // "stolonctl status" derives the problem from the login
	case s.Sample() == nil:
		add(event.NoLogin, postgresql.ErrLoginRejected.Error()+" as superuser: "+login.Error+
			". It needs a database postgres or template1 that it may connect to")
	default:
		add(event.NoLogin, "PostgreSQL refuses new connections of the keeper as superuser: "+login.Error+
			". After its next start the keeper can't control PostgreSQL")
	}
	if rejection := r.opts.UpstreamLogin().Member; rejection != "" {
		add(event.NoReplication, "the master refuses new connections of the replication role, "+
			"so a standby that has to connect again receives no WAL: "+rejection)
	}
	if sample := s.Sample(); sample != nil && sample.SendersExhausted {
		add(event.NoWALSender, fmt.Sprintf("all %d WAL senders (max_wal_senders) are in use, "+
			"so no further standby or backup can connect", len(sample.Standbys)))
	}
	if r.opts.CatalogLocked() {
		found = append(found, event.CatalogLocked.Problem())
	}
	if s.Instance.LoginsBlocked {
		add(event.LoginsBlocked, event.LoginsBlocked.Text())
	}

	if certificateError := s.State.Maintenance.CertificateError; certificateError != "" {
		p := event.NewProblem(event.BadCertificates, certificateError)
		p.Setting = conf.TLSSetting
		found = append(found, p)
	}
	return append(found, assess.RejectedSettings(s.Input(0))...)
}
