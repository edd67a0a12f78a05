package fileutil

import (
	"testing"
	"testing/fstest"

	"github.com/prometheus/procfs"
)

func TestLowestWriteLimitOfAGroupAndItsAncestors(t *testing.T) {
	mount := fstest.MapFS{
		"system.slice/io.max":                   {Data: []byte("8:0 rbps=1 wbps=500 riops=max wiops=max\n")},
		"system.slice/keeper/io.max":            {Data: []byte("8:16 rbps=7 wbps=max riops=9 wiops=9\n8:0 wbps=900\n")},
		"blkio/blkio.throttle.write_bps_device": {Data: []byte("8:16 300\n8:1 200\n")},
	}
	unified := procfs.Cgroup{Path: "/system.slice/keeper"}
	blkio := procfs.Cgroup{HierarchyID: 7, Controllers: []string{"blkio"}, Path: "/a/b"}
	for _, tt := range []struct {
		name  string
		group procfs.Cgroup
		disk  string
		want  uint64
	}{
		{"the parent has the lower limit", unified, "8:0", 500},
		{"only reads and requests are limited", unified, "8:16", 0},
		{"another disk", unified, "8:1", 0},
		{"version 1, in a container", blkio, "8:1", 200},
		{"another controller", procfs.Cgroup{HierarchyID: 1, Controllers: []string{"cpu"}, Path: "/system.slice"}, "8:0", 0},
	} {
		if got := lowestWriteLimit(mount, []procfs.Cgroup{tt.group}, tt.disk); got != tt.want {
			t.Errorf("%s: got %d, want %d", tt.name, got, tt.want)
		}
	}
}
