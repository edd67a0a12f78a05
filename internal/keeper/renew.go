package keeper

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
)

// streams reports whether the instance streams from another, or needs not.
func (p *parts) streams() bool {
	s := p.snapshot()
	db := s.DB()
	return db == nil || db.Spec.Role != cluster.RoleStandby || s.Report.Sample != nil && s.Report.Sample.ReceiverUp
}

// renewRoles gives the roles of a primary the passwords that were read since
// it last did.
func (c *converger) renewRoles(ctx context.Context, in reconcile.Input) {
	s := c.passwords.Passwords()
	if s.Version == c.applied.passwords || !in.Seen.Primary || !in.Seen.Answers {
		return
	}
	err := c.opts.Client.SetRoles(ctx, c.passwords.Roles(s))
	switch {
	case err == nil:
		c.applied.passwords = s.Version
		c.LogTransition("roles", "", zap.InfoLevel, "")
	case !errors.Is(err, context.Canceled):
		c.LogTransition("roles", err.Error(), zap.ErrorLevel, "cannot give the roles their new passwords", zap.Error(err))
	}
}

// renewCertificates has the instance use certificates that were replaced.
func (c *converger) renewCertificates(ctx context.Context) {
	sample := c.snapshot().Report.Sample
	if sample == nil {
		return
	}
	renewed, err := c.opts.Postmaster.ReloadCertificates(ctx, sample.FileParameters)
	if ctx.Err() != nil {
		return
	}
	if renewed {
		c.log.Info("certificates have changed, PostgreSQL reads them again")
	}
	why := ""
	if err != nil {
		why = err.Error()
		c.LogTransition("certificates", why, zap.ErrorLevel, "a problem with certificates", zap.Error(err))
	} else {
		c.LogTransition("certificates", "", zap.InfoLevel, "")
	}
	c.updateShared(func(s *shared) { s.certificates = why })
}
