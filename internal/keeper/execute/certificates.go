package execute

import (
	"context"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/log"
)

// certificateReloader makes the instance use certificates that have been replaced, and publishes whether it would start
// again with its TLS settings.
type certificateReloader struct {
	process interface {
		ReloadCertificates(ctx context.Context, parameters map[string]string) (bool, error)
	}
	memory      *Memory
	transitions *log.Transitions
}

func (c certificateReloader) reload(ctx context.Context, parameters map[string]string) {
	reloaded, err := c.process.ReloadCertificates(ctx, parameters)
	if ctx.Err() != nil {
		return
	}
	if reloaded {
		c.transitions.Logger.Info("certificates have changed, reloading them")
	}

	if err != nil {
		c.transitions.LogTransition("certificates", err.Error(), zap.ErrorLevel,
			"cannot use the certificates", zap.Error(err))
		c.memory.apply(reconcile.CertificatesChecked(err.Error()))
		return
	}
	c.transitions.LogTransition("certificates", "", zap.InfoLevel, "")
	c.memory.apply(reconcile.CertificatesChecked(""))
}
