// Command shell starts a Kubernetes cluster with the image under test, and runs a command beside it.
// There kubectl and helm work, and the addresses of pods and Services are reachable. The cluster ends
// with the command.
//
//	./test kubernetes shell [command [argument...]]
package main

import (
	"os"
	"os/exec"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/kubecluster"
)

func main() {
	kubecluster.Isolate()
	args := os.Args[1:]
	if len(args) == 0 {
		args = []string{"bash"}
	}

	os.Exit(harness.Run(func(t *harness.Script) {
		kubecluster.Start(t)
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Stdin = os.Stdin
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		if err := cmd.Run(); err != nil {
			t.Fatal(err)
		}
	}))
}
