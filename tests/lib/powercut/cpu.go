package powercut

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// LimitCPU limits the processes, and the children that they start later, to a share of one processor for all of them.
// The limit lasts until end is called or the test ends.
//
// If the kernel has no such limit, LimitCPU skips the test, or fails it if $CI is set.
func LimitCPU(t testing.TB, percent int, pids ...int) (end func()) {
	t.Helper()
	quota := Quota{Name: "stolon-test-" + strconv.Itoa(pids[0]), Percent: percent, PIDs: pids}
	end = func() { _ = call("LiftQuota", quota.Name) } // it may have been lifted already
	t.Cleanup(end)

	err := call("SetQuota", quota)
	if err != nil && os.Getenv("CI") == "" {
		// Job all runs this.
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return end
}

// Quota is the argument of the server's method SetQuota.
type Quota struct {
	Name    string
	Percent int
	PIDs    []int
}

// SetQuota creates a cgroup with the quota, and moves the processes there.
func (v *volumes) SetQuota(quota Quota, _ *struct{}) error {
	root, control := cpuController()
	group := filepath.Join(root, quota.Name)
	if err := os.Mkdir(group, 0o755); err != nil {
		return err
	}
	microseconds := quota.Percent * 1000 // in each period, which is 100 ms by default
	if err := writeControl(filepath.Join(group, control), strconv.Itoa(microseconds)); err != nil {
		return fmt.Errorf("a limit of processor time needs the cgroup controller cpu: %w", err)
	}
	for _, pid := range quota.PIDs {
		_ = writeControl(filepath.Join(group, "cgroup.procs"), strconv.Itoa(pid)) // it may have exited
	}
	return nil
}

// LiftQuota moves the processes out of a cgroup of SetQuota, and removes it.
func (v *volumes) LiftQuota(name string, _ *struct{}) error {
	root, _ := cpuController()
	group := filepath.Join(root, name)
	return await("the cgroup "+name+" is removed", func() bool {
		members, _ := os.ReadFile(filepath.Join(group, "cgroup.procs")) // os.Remove fails for the same reasons
		for pid := range strings.FieldsSeq(string(members)) {
			_ = writeControl(filepath.Join(root, "cgroup.procs"), pid) // it may have exited
		}
		err := os.Remove(group)
		return err == nil || errors.Is(err, os.ErrNotExist)
	})
}

// cpuController returns the root of the cgroups with the controller cpu, and the name of the file with the quota.
func cpuController() (root, control string) {
	if _, err := os.Stat("/sys/fs/cgroup/cpu/cpu.cfs_quota_us"); err == nil {
		return "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us"
	}
	return "/sys/fs/cgroup", "cpu.max"
}
