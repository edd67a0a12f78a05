package powercut

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Throttle limits the reads and the writes of a volume to bytesPerSecond each, or removes the limit if that is 0. The
// limit applies to the device, so a write to the page cache is fast and its flush is slow. A power cut removes it.
//
// If the kernel can't throttle the device, Throttle skips the test, or fails it if $CI is set.
func (h *Host) Throttle(volume string, bytesPerSecond int) {
	h.t.Helper()
	err := call("Throttle", Limit{Dir: volume, BytesPerSecond: bytesPerSecond})
	if err != nil && os.Getenv("CI") == "" {
		// Job workloads runs this.
		h.t.Skip(err)
	}
	h.must(err)
}

// Limit is the argument of the server's method Throttle.
type Limit struct {
	Dir            string
	BytesPerSecond int
}

// Throttle sets the limit of a volume's loop device.
func (v *volumes) Throttle(limit Limit, _ *struct{}) error {
	device, found := v.deviceOf(limit.Dir)
	if !found {
		return fmt.Errorf("%s is not a volume of this test", limit.Dir)
	}
	number, err := os.ReadFile(filepath.Join(device, "dev"))
	if err != nil {
		return err
	}

	if err := setLimit(strings.TrimSpace(string(number)), limit.BytesPerSecond); err != nil {
		return fmt.Errorf("a slow disk needs the cgroup controller blkio or io: %w", err)
	}
	return nil
}

// removeLimit removes the limit of a volume's loop device, which the kernel would keep for the device's next user.
func (v *volumes) removeLimit(dir string) {
	_ = v.Throttle(Limit{Dir: dir}, nil) // without the controller there is no limit
}

// setLimit limits a device, given as "major:minor", for this process's cgroup, which the tests' processes share.
func setLimit(device string, bytesPerSecond int) error {
	cgroups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return err
	}

	var unified string
	for line := range strings.Lines(string(cgroups)) {
		line = strings.TrimSpace(line)
		if _, group, found := strings.Cut(line, ":blkio:"); found {
			// Version 1 charges the kernel's writeback to the root group.
			return errors.Join(setLimitV1("/", device, bytesPerSecond), setLimitV1(group, device, bytesPerSecond))
		}
		if group, found := strings.CutPrefix(line, "0::"); found {
			unified = group
		}
	}

	rate := "max"
	if bytesPerSecond > 0 {
		rate = strconv.Itoa(bytesPerSecond)
	}
	return writeControl(filepath.Join("/sys/fs/cgroup", unified, "io.max"), device+" rbps="+rate+" wbps="+rate)
}

func setLimitV1(group, device string, bytesPerSecond int) error {
	prefix := filepath.Join("/sys/fs/cgroup/blkio", group, "blkio.throttle.")
	limit := device + " " + strconv.Itoa(bytesPerSecond)
	return errors.Join(writeControl(prefix+"read_bps_device", limit), writeControl(prefix+"write_bps_device", limit))
}

func writeControl(path, value string) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(value)
	return errors.Join(err, file.Close())
}
