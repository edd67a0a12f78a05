package ctl

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
)

// completionLimit is how long a shell waits for names from the store.
const completionLimit = time.Second

// withoutPackage replaces a function of the script for bash, which needs the package
// bash-completion to split the line into words. Many servers don't have it.
const withoutPackage = `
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

func (c *ctl) completion() *cobra.Command {
	return &cobra.Command{
		Use:       "completion bash|zsh|fish",
		Short:     "print the completion script for a shell; it also completes the names of keepers",
		ValidArgs: []string{"bash", "zsh", "fish"},
		RunE: func(cmd *cobra.Command, args []string) error {
			shell := strings.Join(args, " ")
			switch root := cmd.Root(); shell {
			case "bash":
				err := root.GenBashCompletionV2(c.stdout, true)
				fmt.Fprint(c.stdout, withoutPackage)
				return err
			case "zsh":
				return root.GenZshCompletion(c.stdout)
			case "fish":
				return root.GenFishCompletion(c.stdout, true)
			}
			return fmt.Errorf("unknown shell %q; use bash, zsh or fish", shell)
		},
	}
}

// completes registers the completion of flags with fixed values.
func completes(root *cobra.Command) {
	values := map[string][]string{
		"stolonctl --store-backend": {"etcdv3", "consul", "kubernetes"}, "stolonctl --log-level": {"debug", "info", "warn", "error"},
		"status --format": statusFormats, "history --format": {"text", "json"}, "doctor --format": {"text", "json"},
	}
	for _, f := range cluster.SpecFields() {
		values["spec --explain"] = append(values["spec --explain"], f.Path)
	}
	for of, values := range values {
		command, flag, _ := strings.Cut(of, " --")
		cmd := root
		if command != root.Name() {
			var err error
			if cmd, _, err = root.Find([]string{command}); err != nil {
				panic("stolonctl: " + err.Error())
			}
		}
		if err := cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)); err != nil {
			panic("stolonctl: " + err.Error())
		}
	}
}

// keeperNames returns a function that completes the UIDs of the keepers for which may returns
// true. If the store doesn't answer, it completes nothing.
func (c *ctl) keeperNames(may func(k *cluster.Keeper, master bool) bool) cobra.CompletionFunc {
	return func(_ *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) > 0 || c.Check() != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		st, err := c.open(&c.Common)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer st.Close()
		ctx, cancel := context.WithTimeout(context.Background(), completionLimit)
		defer cancel()
		cd, _, err := st.ClusterData(ctx)
		if err != nil || c.usable(cd) != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		var out []cobra.Completion
		for _, uid := range cluster.SortedKeys(cd.Keepers) {
			role, db := "standby", cd.DBOf(uid)
			switch {
			case db == nil:
				role = "spare"
			case db.UID == cd.Cluster.Status.Master:
				role = "master"
			}
			if !cd.Keepers[uid].Status.Healthy {
				role += ", not healthy"
			}
			if may(cd.Keepers[uid], db != nil && db.UID == cd.Cluster.Status.Master) {
				out = append(out, cobra.CompletionWithDesc(uid, role))
			}
		}
		return out, cobra.ShellCompDirectiveNoFileComp
	}
}

// anyKeeper and standbyKeeper are filters for keeperNames.
func anyKeeper(*cluster.Keeper, bool) bool              { return true }
func standbyKeeper(_ *cluster.Keeper, master bool) bool { return !master }
