package powercut

import (
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// socketVariable has the number of the descriptor through which a test process reaches the server.
	socketVariable = "STOLON_TEST_VOLUMES"
	// volumeSize is the size of an image, which is a sparse file.
	volumeSize = 6 << 30

	// The ioctl EXT4_IOC_SHUTDOWN, and its argument EXT4_GOING_FLAGS_NOLOGFLUSH. XFS has the same numbers.
	shutdownRequest = 0x8004587D
	noLogFlush      = 2
)

// Serve provides volumes to a command that has not started yet, until stop is called. The caller must be root, and must
// have passed the command to network.Isolate. The images are created in imageDir.
func Serve(cmd *exec.Cmd, imageDir string) (stop func(), err error) {
	if cmd.SysProcAttr.Cloneflags&unix.CLONE_NEWNS == 0 {
		return func() {}, nil // the mounts would outlive the command
	}
	if imageDir, err = filepath.EvalSymlinks(imageDir); err != nil {
		return nil, err
	}
	server := rpc.NewServer()
	if err := server.RegisterName("volumes", &volumes{client: cmd, imageDir: imageDir}); err != nil {
		return nil, err
	}

	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), "server"), os.NewFile(uintptr(pair[1]), "client")
	cmd.Env = append(cmd.Env, fmt.Sprintf("%s=%d", socketVariable, 3+len(cmd.ExtraFiles)))
	cmd.ExtraFiles = append(cmd.ExtraFiles, theirs)

	var serving sync.WaitGroup
	serving.Go(func() { server.ServeConn(ours) })
	return func() {
		ours.Close()
		theirs.Close()
		serving.Wait()
	}, nil
}

// client is the connection to the server, or nil. It is opened before any child process can inherit the descriptor.
var client = connect()

func connect() *rpc.Client {
	fd, err := strconv.Atoi(os.Getenv(socketVariable))
	if err != nil {
		return nil
	}
	os.Unsetenv(socketVariable)
	unix.CloseOnExec(fd)
	return rpc.NewClient(os.NewFile(uintptr(fd), "volumes"))
}

// call calls a method of volumes.
func call(method string, argument any) error {
	if client == nil {
		return errors.New("root has not started this process through harness.RunIsolated")
	}
	return client.Call("volumes."+method, argument, &struct{}{})
}

// volumes has the operations that need root. Each takes a mount point in the client's mount namespace. When that
// namespace ends, the kernel releases the loop devices.
type volumes struct {
	client   *exec.Cmd
	imageDir string
	images   sync.Map // their paths, by mount point
}

// A FileSystem is the type of a volume.
type FileSystem string

// The types. Only a volume with Ext4 supports Cut, and one with Btrfs doesn't support Host.Fail.
const (
	Ext4  FileSystem = "ext4"
	XFS   FileSystem = "xfs"
	Btrfs FileSystem = "btrfs"
)

// Volume is the argument of the server's method Create.
type Volume struct {
	Dir        string
	FileSystem FileSystem
}

// Create mounts a new file system that the client's user owns.
func (v *volumes) Create(volume Volume, _ *struct{}) error {
	image, err := os.CreateTemp(v.imageDir, "volume-")
	if err != nil {
		return err
	}
	defer image.Close()
	v.images.Store(volume.Dir, image.Name())
	if err := image.Truncate(volumeSize); err != nil {
		return err
	}

	user := v.client.SysProcAttr.Credential
	owner := fmt.Sprintf("%d:%d", user.Uid, user.Gid)
	mkfs := []string{"mkfs." + string(volume.FileSystem), "-q"}
	if volume.FileSystem == Ext4 {
		mkfs = append(mkfs, "-F", "-E", "root_owner="+owner+",lazy_itable_init=1,lazy_journal_init=1")
	}
	if err := v.run(append(mkfs, image.Name())...); err != nil {
		return err
	}
	if err := v.mount(volume.Dir, volume.FileSystem); err != nil {
		return err
	}
	return v.run("chown", owner, volume.Dir)
}

// ShutDown makes the file system fail all further I/O, without flushing its data or its journal.
func (v *volumes) ShutDown(dir string, _ *struct{}) error {
	root, err := os.Open(fmt.Sprintf("/proc/%d/root%s", v.client.Process.Pid, dir))
	if err != nil {
		return err
	}
	defer root.Close()

	// The ioctl would just as well shut down the machine's own file system.
	var stat unix.Stat_t
	if err := unix.Fstat(int(root.Fd()), &stat); err != nil {
		return err
	}
	if !v.isDeviceOf(dir, fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev))) {
		return fmt.Errorf("%s is not a volume of this test", dir)
	}
	return unix.IoctlSetPointerInt(int(root.Fd()), shutdownRequest, noLogFlush)
}

// Remount discards the page cache of a file system that no process uses, and replays its journal.
func (v *volumes) Remount(dir string, _ *struct{}) error {
	if err := v.unmount(dir); err != nil {
		return err
	}
	err := await("the loop device of "+dir+" is released", func() bool {
		_, inUse := v.deviceOf(dir)
		return !inUse
	})
	if err != nil {
		return err
	}
	if err := v.run("mkdir", dir); err != nil {
		return err
	}
	return v.mount(dir, Ext4)
}

// Remove removes the file system and its mount point.
func (v *volumes) Remove(dir string, _ *struct{}) error {
	if err := v.unmount(dir); err != nil {
		return err
	}
	return os.Remove(v.image(dir))
}

func (v *volumes) mount(dir string, fileSystem FileSystem) error {
	// With discard, the image returns the memory of deleted files.
	options := "loop,discard,nosuid,nodev"
	if fileSystem == Ext4 {
		options += ",noinit_itable"
	}
	if err := v.run("mount", "--no-mtab", "-t", string(fileSystem), "-o", options, v.image(dir), dir); err != nil {
		return err
	}
	v.removeLimit(dir) // a test that was killed may have left one
	return nil
}

// unmount also removes the mount point, which unmounts the copies that other mount namespaces have inherited.
func (v *volumes) unmount(dir string) error {
	if v.image(dir) == "" {
		return fmt.Errorf("%s is not a volume of this test", dir)
	}
	v.removeLimit(dir)
	if err := v.run("umount", "--no-mtab", "--lazy", dir); err != nil {
		return err
	}
	return v.run("rmdir", dir)
}

// image returns the path of a volume's image, or "" if dir is not a volume.
func (v *volumes) image(dir string) string {
	value, _ := v.images.Load(dir)
	path, _ := value.(string)
	return path
}

// deviceOf returns the directory in /sys of a volume's loop device.
func (v *volumes) deviceOf(dir string) (device string, found bool) {
	devices, _ := filepath.Glob("/sys/block/loop*") // a valid pattern
	for _, device := range devices {
		if v.isDeviceOf(dir, device) {
			return device, true
		}
	}
	return "", false
}

// isDeviceOf reports whether a block device, given by its directory in /sys, is backed by the volume's image.
func (v *volumes) isDeviceOf(dir, device string) bool {
	backing, err := os.ReadFile(filepath.Join(device, "loop", "backing_file"))
	return err == nil && v.image(dir) != "" && strings.TrimSpace(string(backing)) == v.image(dir)
}

// run runs a command as root in the client's mount namespace.
func (v *volumes) run(args ...string) error {
	namespace := fmt.Sprintf("--mount=/proc/%d/ns/mnt", v.client.Process.Pid)
	cmd := exec.Command("nsenter", append([]string{namespace}, args...)...)
	cmd.Env = v.client.Env // its PATH includes /usr/sbin
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", args[0], err, strings.TrimSpace(string(out)))
	}
	return nil
}
