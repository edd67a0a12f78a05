package main

import (
	"context"
	"fmt"

	"go.uber.org/zap"

	"stolon/internal/keeper/preflight"
	"stolon/internal/postgresql/client"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/postmaster"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/provision"
	"stolon/internal/postgresql/upgrade"
)

// postgres holds the components through which a keeper manages its instance.
type postgres struct {
	postmaster *postmaster.Postmaster
	client     *client.Client
	dataDir    dataDirectory
	backlog    *pgwal.Backlog
	upgrader   *upgrade.Upgrader
}

// dataDirectory combines the types that implement keeper.DataDirectory.
type dataDirectory struct {
	*datadir.Dir
	*pgwal.Fetcher
	*provision.Provisioner
}

// openPostgres creates the components and verifies that the instance can be managed.
// The caller must close the client.
func openPostgres(ctx context.Context, c *preflight.Config, log *zap.Logger) (pg postgres, err error) {
	options := c.PostgresOptions(log)
	tracker := proc.NewTracker(options.DataDir)
	programs := proc.NewRunner(options.BinDir)
	if c.UpgradeBinDir != "" {
		if err := programs.AddInstallation(ctx, c.UpgradeBinDir); err != nil {
			return pg, fmt.Errorf("%w (--pg-upgrade-bin-path)", err)
		}
	}
	sql, err := client.New(options, tracker, programs)
	if err != nil {
		return pg, fmt.Errorf("cannot create keeper: %w", err)
	}
	defer func() {
		if err != nil {
			sql.Close()
		}
	}()
	pg.client = sql
	dir := datadir.New(options, tracker, programs, sql)
	provisioner := provision.New(options, tracker, programs, dir, sql)
	pg.dataDir = dataDirectory{dir, pgwal.NewFetcher(options, programs), provisioner}
	pg.postmaster = postmaster.New(options, tracker, programs, dir, sql)
	pg.backlog = pgwal.NewBacklog(options.DataDir, programs)
	pg.upgrader = upgrade.New(options, tracker, programs, upgrade.Instance{
		Databases: sql.Databases,
		Facts:     sql.UpgradeFacts,
		Validate:  pg.postmaster.ValidateParametersFor,
		SetAside:  provisioner.SetAside,
	})

	if err := pg.dataDir.TerminateRestore(ctx); err != nil {
		return pg, err
	}
	if err := pg.postmaster.CheckSockets(); err != nil {
		return pg, fmt.Errorf("%w; end it, or give this keeper another --pg-port", err)
	}

	proc.LogEnvironment(log)
	running, _ := tracker.Running() // the keeper's first inspection reports an error
	if c.Libpq, err = programs.Libpq(ctx, running); err != nil {
		return pg, fmt.Errorf("%w (--pg-bin-path)", err)
	}
	c.WarnIfPasswordExposed(log)
	pg.postmaster.SelectVersion(dir.MajorVersion()) // before the first heartbeat reports the version
	return pg, nil
}
