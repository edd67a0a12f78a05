package fileutil

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// WriteLimit returns the rate in bytes per second to which the cgroups of this process limit its writes to a block
// device, or 0 if it can see no limit. It doesn't wait for the device.
func WriteLimit(device uint64) uint64 {
	self, err := procfs.Self()
	if err != nil {
		return 0
	}
	groups, _ := self.Cgroups() // there is no limit without them

	disk := fmt.Sprintf("%d:%d", unix.Major(device), unix.Minor(device))
	if whole, err := os.ReadFile("/sys/dev/block/" + disk + "/../dev"); err == nil {
		disk = strings.TrimSpace(string(whole)) // the device is a partition, which has no limit of its own
	}
	return lowestWriteLimit(os.DirFS("/sys/fs/cgroup"), groups, disk)
}

// lowestWriteLimit returns the lowest limit that the groups and their ancestors have for a disk, or 0. The lines are
// "8:0 1048576" in version 1 of cgroups, and "8:0 rbps=max wbps=1048576 …" in version 2.
func lowestWriteLimit(mount fs.FS, groups []procfs.Cgroup, disk string) (lowest uint64) {
	for _, group := range groups {
		hierarchy, name := ".", "io.max"
		if slices.Contains(group.Controllers, "blkio") {
			hierarchy, name = "blkio", "blkio.throttle.write_bps_device"
		} else if group.HierarchyID != 0 {
			continue
		}

		dir := hierarchy
		for element := range strings.SplitSeq(group.Path, "/") {
			dir = path.Join(dir, element)
			content, _ := fs.ReadFile(mount, path.Join(dir, name)) // a container sees only some of the groups
			if limit := parseWriteLimit(string(content), disk); limit != 0 && (lowest == 0 || limit < lowest) {
				lowest = limit
			}
		}
	}
	return lowest
}

func parseWriteLimit(content, disk string) uint64 {
	for line := range strings.Lines(content) {
		settings, concernsDisk := strings.CutPrefix(line, disk+" ")
		if !concernsDisk {
			continue
		}
		for setting := range strings.FieldsSeq(settings) {
			if limit, err := strconv.ParseUint(strings.TrimPrefix(setting, "wbps="), 10, 64); err == nil {
				return limit
			}
		}
	}
	return 0
}
