package ctl

import (
	"github.com/spf13/cobra"

	"stolon/internal/daemon"
)

func newVersionCommand(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "print the version",
		Example: examples("stolonctl version"),
		Run: func(*cobra.Command, []string) {
			e.printf("stolonctl version %s\n", daemon.Version())
		},
	}
}
