// Command completion writes the shell completions of a program into a directory.
// Cobra's scripts query the program at run time, so only its name is needed here.
package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: completion PROGRAM DIRECTORY")
		os.Exit(2)
	}
	program, dir := os.Args[1], os.Args[2]
	cmd := &cobra.Command{Use: program}
	err := cmp.Or(
		cmd.GenBashCompletionFileV2(filepath.Join(dir, program+".bash"), true),
		cmd.GenZshCompletionFile(filepath.Join(dir, program+".zsh")),
		cmd.GenFishCompletionFile(filepath.Join(dir, program+".fish"), true),
	)
	if err != nil {
		fmt.Fprintln(os.Stderr, "completion:", err)
		os.Exit(1)
	}
}
