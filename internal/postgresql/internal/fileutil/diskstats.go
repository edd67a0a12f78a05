package fileutil

import (
	"github.com/prometheus/procfs/blockdevice"
	"golang.org/x/sys/unix"
)

// BytesWritten returns the size of all writes that a block device has completed. It returns 0 for a file system whose
// device number is not that of a block device, such as NFS, Btrfs or ZFS. It doesn't wait for the device.
func BytesWritten(device uint64) uint64 {
	const sectorSize = 512 // in /proc/diskstats, for all devices
	fs, err := blockdevice.NewDefaultFS()
	if err != nil {
		return 0
	}
	disks, _ := fs.ProcDiskstats() // none are known then
	for _, disk := range disks {
		if unix.Mkdev(disk.MajorNumber, disk.MinorNumber) == device {
			return disk.WriteSectors * sectorSize
		}
	}
	return 0
}
