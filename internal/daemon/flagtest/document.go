package flagtest

import (
	stdflag "flag"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stolon/internal/daemon"
	"stolon/internal/doctest"
)

// page is the command reference, relative to the package under test. The manual pages are made from its generated
// sections (examples/packaging/packages.sh).
const page = "../../doc/reference/commands.md"

var update = stdflag.Bool("update", false, "rewrite the generated sections of doc/reference/commands.md")

// document checks that the command reference matches the help of the program and its subcommands.
func document(t *testing.T, root *cobra.Command) {
	t.Helper()
	common := pflag.NewFlagSet("common", pflag.ContinueOnError)
	new(daemon.CommonFlags).Add(common)
	doctest.Section(t, page, "common", flagList(common, nil), *update)

	section := fmt.Sprintf("%s - %s\n\n%s", root.Name(), root.Short, flagList(root.LocalFlags(), common))
	doctest.Section(t, page, root.Name(), section+subcommands(root), *update)
}

// subcommands describes all commands below cmd.
func subcommands(cmd *cobra.Command) string {
	var b strings.Builder
	for _, c := range cmd.Commands() {
		if !c.IsAvailableCommand() {
			continue
		}
		if !c.HasAvailableSubCommands() {
			usage := strings.TrimSuffix(strings.TrimPrefix(c.UseLine(), c.Root().Name()+" "), " [flags]")
			fmt.Fprintf(&b, "\n**`%s`**: %s\n", usage, c.Short)
			if flags := flagList(c.LocalFlags(), nil); flags != "" {
				b.WriteString("\n" + flags)
			}
		}
		b.WriteString(subcommands(c))
	}
	return b.String()
}

// flagList returns a Markdown list of the flags, without those that except describes in the same words.
func flagList(flags, except *pflag.FlagSet) string {
	var b strings.Builder
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" || f.Name == "version" {
			return
		}
		if except != nil && except.Lookup(f.Name) != nil && except.Lookup(f.Name).Usage == f.Usage {
			return
		}

		name := "--" + f.Name
		switch f.DefValue {
		case "", "0", "0s", "false", "[]":
		default:
			name += "=" + f.DefValue
		}
		if f.Shorthand != "" {
			name = fmt.Sprintf("-%s, %s", f.Shorthand, name)
		}
		fmt.Fprintf(&b, "- `%s`: %s\n", name, f.Usage)
	})
	return b.String()
}
