package flagtest

import (
	stdflag "flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"stolon/internal/flagutil"
)

// pages is the directory of the command reference, relative to the package under test.
const pages = "../../doc/reference/commands"

var update = stdflag.Bool("update", false, "write the pages of doc/reference/commands")

// document checks that doc/reference/commands matches the help of the command and its subcommands.
// With -update it writes the pages instead.
func document(t *testing.T, cmd *cobra.Command, prefix string) {
	t.Helper()
	for _, c := range cmd.Commands() {
		if c.Name() != "help" {
			document(t, c, prefix)
		}
	}
	name, want := filepath.Join(pages, pageName(cmd)), page(cmd, prefix)
	if *update {
		if err := os.WriteFile(name, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if got, err := os.ReadFile(name); err != nil || string(got) != want {
		t.Errorf("%s differs from the help of %q (%v); to update it, run this test with -update",
			name, cmd.CommandPath(), err)
	}
}

func pageName(cmd *cobra.Command) string {
	return strings.ReplaceAll(cmd.CommandPath(), " ", "_") + ".md"
}

func page(cmd *cobra.Command, prefix string) string {
	cmd.InitDefaultHelpFlag()
	var b strings.Builder
	fmt.Fprintf(&b, "# %s\n%s\n\n```\n%s\n```\n", cmd.CommandPath(), cmd.Short, cmd.UseLine())
	if cmd.Example != "" {
		unindented := strings.TrimPrefix(strings.ReplaceAll(cmd.Example, "\n  ", "\n"), "  ")
		fmt.Fprintf(&b, "\n## Examples\n```\n%s\n```\n", unindented)
	}
	var subcommands []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			subcommands = append(subcommands, fmt.Sprintf("- [%s](%s): %s\n", c.CommandPath(), pageName(c), c.Short))
		}
	}
	if len(subcommands) > 0 {
		fmt.Fprintf(&b, "\n## Commands\n%s", strings.Join(subcommands, ""))
	}
	fmt.Fprintf(&b, "\n## Flags\n```\n%s```\n", cmd.LocalFlags().FlagUsages())
	if root := cmd.Root(); root != cmd {
		fmt.Fprintf(&b, "And those of [%s](%s), which find the cluster.\n", root.Name(), pageName(root))
	} else {
		except := "`--help` and `--version`"
		if cmd.PersistentFlags().Lookup("healthcheck") != nil {
			except = "`--healthcheck`, " + except
		}
		fmt.Fprintf(&b, "Each but %s can be set in the environment: `--store-backend` by `%s`.\n",
			except, flagutil.EnvName(prefix, "store-backend"))
	}
	return b.String()
}
