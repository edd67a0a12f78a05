package upgrade

import (
	"context"
	"fmt"
	"strings"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
)

const (
	// keepsStatisticsMajor is the first version whose pg_upgrade keeps most statistics.
	keepsStatisticsMajor = 18
	// maxAnalyzeErrors limits the errors of Analyze, which are published.
	maxAnalyzeErrors = 10
)

// Analyze collects the statistics that pg_upgrade has not kept, and returns an error for each database in which that
// fails. Analyze waits while the instance is down.
func (u *Upgrader) Analyze(ctx context.Context, o postgresql.UpgradeOptions) (failures []error) {
	// With --all, vacuumdb gives all databases rough statistics before it refines any. But it stops at the first error,
	// so the databases are then analyzed one by one.
	if u.analyze(ctx, o, "--all") == nil {
		return nil
	}

	escape := strings.NewReplacer(`\`, `\\`, `'`, `\'`)
	for _, database := range u.awaitDatabases(ctx) {
		if err := u.analyze(ctx, o, "--dbname=dbname='"+escape.Replace(database)+"'"); err != nil {
			failures = append(failures, fmt.Errorf("database %q: %w", database, err))
			u.awaitDatabases(ctx) // the server may have crashed
		}
	}
	if more := len(failures) - maxAnalyzeErrors; more > 0 {
		return append(failures[:maxAnalyzeErrors], fmt.Errorf("%d more databases", more))
	}
	return failures
}

// awaitDatabases lists the databases as soon as the instance answers. It returns nil if ctx ends before.
func (u *Upgrader) awaitDatabases(ctx context.Context) []string {
	for ok := true; ok; ok = mono.Sleep(ctx, time.Second) {
		if databases, err := u.instance.Databases(ctx); err == nil {
			return databases
		}
	}
	return nil
}

// analyze runs vacuumdb with an option that selects the databases.
func (u *Upgrader) analyze(ctx context.Context, o postgresql.UpgradeOptions, databases string) error {
	file, err := proc.ReadPIDFile(u.dir.Path())
	if err != nil {
		return err
	}
	c := u.command("vacuumdb", o)
	c.Args = append(c.Args, databases, "--analyze-in-stages", "--quiet", "--no-password",
		"--host", absoluteSocketDir(file), "--port", file.Port)
	if o.To >= keepsStatisticsMajor {
		c.Args = append(c.Args, "--missing-stats-only")
	}
	return u.programs.Run(ctx, c)
}
