package daemon

import (
	"os"
	"strings"
)

// Host returns an identifier of this machine and its network namespace, within which processes reach the same
// loopback addresses; "" when it is not known.
func Host() string {
	ns, err := os.Readlink("/proc/self/ns/net")
	if machine := machine(); machine != "" && err == nil {
		return machine + " " + ns
	}
	return ""
}

// machine returns an identifier of this machine, which containers on it share; "" when it is not known.
func machine() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(boot))
}
