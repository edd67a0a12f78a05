package ctl

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
)

// completionTimeout is how long a shell waits for names from the store.
const completionTimeout = time.Second

// bashFallback overrides the function of cobra's script that splits the line into words. The original needs the package
// bash-completion, which many servers don't have.
const bashFallback = `
__stolonctl_init_completion()
{
    COMPREPLY=()
    if declare -F _get_comp_words_by_ref >/dev/null 2>&1; then
        _get_comp_words_by_ref "$@" cur prev words cword
        return
    fi
    local line=${COMP_LINE:0:COMP_POINT}
    read -ra words <<<"$line"
    if [[ $line == *[[:space:]] ]]; then
        words+=("")
    fi
    cword=$((${#words[@]} - 1))
    cur=${words[cword]}
}
`

func newCompletionCommand(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "completion bash|zsh|fish",
		Short: "print the completion script for a shell; it also completes the names of keepers",
		Example: examples(
			"source <(stolonctl completion bash)",
			`stolonctl completion zsh >"${fpath[1]}/_stolonctl"`,
			"stolonctl completion fish >~/.config/fish/completions/stolonctl.fish",
		),
		ValidArgs: []string{"bash", "zsh", "fish"},
		RunE: func(cmd *cobra.Command, args []string) error {
			return printCompletionScript(e, cmd.Root(), strings.Join(args, " "))
		},
	}
}

func printCompletionScript(e *env, root *cobra.Command, shell string) error {
	switch shell {
	case "bash":
		err := root.GenBashCompletionV2(e.Stdout, true)
		e.printf("%s", bashFallback)
		return err
	case "zsh":
		return root.GenZshCompletion(e.Stdout)
	case "fish":
		return root.GenFishCompletion(e.Stdout, true)
	default:
		return fmt.Errorf("unknown shell %q; use bash, zsh or fish", shell)
	}
}

// completeFlag registers the completion of a flag, which must have been defined.
func completeFlag(cmd *cobra.Command, flag string, complete cobra.CompletionFunc) {
	if err := cmd.RegisterFlagCompletionFunc(flag, complete); err != nil {
		panic("stolonctl: " + err.Error())
	}
}

func fixedValues(values ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
}

// keeperFilter selects the keepers that keeperNames completes.
type keeperFilter int

const (
	allKeepers keeperFilter = iota
	exceptMaster
)

// keeperNames completes the UIDs of keepers. If the store doesn't answer, it completes nothing.
func keeperNames(e *env, filter keeperFilter) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		var completions []cobra.Completion
		list := func(e *env, _ []string) error {
			ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
			defer cancel()
			cd, _, err := e.store.ClusterData(ctx)
			if err == nil && e.checkUsable(cd) == nil {
				completions = keeperCompletions(cd, filter)
			}
			return err
		}
		_ = e.withStore(0, list)(cmd, args) // a shell can't show an error
		return completions, cobra.ShellCompDirectiveNoFileComp
	}
}

func keeperCompletions(cd *cluster.ClusterData, filter keeperFilter) []cobra.Completion {
	var completions []cobra.Completion
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		var description string
		switch db := cd.DBOf(uid); {
		case db == nil:
			description = "spare"
		case db != cd.Master():
			description = "standby"
		case filter == exceptMaster:
			continue
		default:
			description = "master"
		}
		if !cd.Keepers[uid].Status.Healthy {
			description += ", not healthy"
		}
		completions = append(completions, cobra.CompletionWithDesc(uid, description))
	}
	return completions
}
