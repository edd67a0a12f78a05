package servers

import (
	"os/exec"
	"slices"
)

// A Place is where a process runs.
type Place struct {
	// Address is the IP address that it listens on and is reached at.
	Address string
	// Enter is the command that runs another one there.
	Enter []string
	// Volume is the directory for the data of stores and keepers. If it is empty, they get a temporary one.
	Volume string
}

// Here is the test's own network namespace, with the loopback address.
var Here = Place{Address: "127.0.0.1"}

// WithMount returns a place whose processes find the directory source at target, in a mount namespace of their own.
func (p Place) WithMount(source, target string) Place {
	const script = `mount --bind "$1" "$2" && shift 2 && exec "$@"`
	p.Enter = slices.Concat([]string{"unshare", "--mount", "sh", "-c", script, "sh", source, target}, p.Enter)
	return p
}

// Command returns a command that executes the program at the place, with the same pid.
func (p Place) Command(program string, args ...string) *exec.Cmd {
	if len(p.Enter) == 0 {
		return exec.Command(program, args...)
	}
	return exec.Command(p.Enter[0], append(append(p.Enter[1:len(p.Enter):len(p.Enter)], program), args...)...)
}
