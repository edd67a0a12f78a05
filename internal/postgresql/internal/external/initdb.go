package external

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/proc"
)

// initdbSetMajor is the first version whose initdb passes parameters on to its servers.
const initdbSetMajor = 16

// hugePagesSetting matches the line that initdb writes to postgresql.conf for proc.NoHugePages.
var hugePagesSetting = regexp.MustCompile(`(?m)^huge_pages = .*\n`)

// RunInitdb runs the command for a data directory. Its servers use no huge pages, if initdb can tell them so.
func (e Dirs) RunInitdb(ctx context.Context, c proc.Command, dataDir string) error {
	major, _, err := e.programs.For(c.Major).Version(ctx)
	if err != nil {
		return err
	}
	c.Args = append([]string{"-D", dataDir}, c.Args...)
	if major < initdbSetMajor {
		err := e.runWithWALDir(ctx, c)
		if err != nil && strings.Contains(err.Error(), "Bus error") {
			return fmt.Errorf("%w; the machine probably has huge pages that this container may not use, and before "+
				"PostgreSQL %d initdb ignores huge_pages: grant it some, such as hugepages-2Mi in a pod's limits",
				err, initdbSetMajor)
		}
		return err
	}

	c.Args = append(c.Args, "-c", proc.NoHugePages)
	if err := e.runWithWALDir(ctx, c); err != nil {
		return err
	}
	// The setting must not stay, because mergePgParameters would copy it into the cluster spec.
	path := filepath.Join(dataDir, layout.MainConf)
	text, err := fileutil.ReadOptional(path)
	if err != nil {
		return err
	}
	return fileutil.WriteDurably(path, hugePagesSetting.ReplaceAllString(text, ""))
}

// runWithWALDir runs initdb, with an external WAL directory if one is configured.
func (e Dirs) runWithWALDir(ctx context.Context, c proc.Command) error {
	if e.walParent == "" {
		return e.programs.Run(ctx, c)
	}

	walDir, err := createManagedDir(e.walParent)
	if err != nil {
		return err
	}
	c.Args = append(c.Args, "--waldir", walDir)
	if err := e.programs.Run(ctx, c); err != nil {
		return errors.Join(err, fileutil.RemoveAll(context.WithoutCancel(ctx), walDir))
	}
	return nil
}
