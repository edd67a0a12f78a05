package network

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// isolationVariable is "yes" in a process that has its own namespaces, or the reason why it could not
// get them.
const isolationVariable = "STOLON_TEST_ISOLATED"

const advice = `these tests make networks and mount file systems of their own, in namespaces. ` +
	`Run ./test as root, or let users have them: sysctl -w user.max_user_namespaces=10000 and, ` +
	`where there are such settings, ` +
	`kernel.unprivileged_userns_clone=1 and kernel.apparmor_restrict_unprivileged_userns=0. A container has to ` +
	`be run with --privileged`

// IsIsolated reports whether Isolate was called for this process.
func IsIsolated() bool { return os.Getenv(isolationVariable) != "" }

// Isolate lets a command that has not started yet run as this user in a user, a
// network and a mount namespace of its own, with the privilege to make more of
// these. Where the system does not allow that, the command runs without and
// New fails.
//
// The user keeps its uid, because PostgreSQL refuses to run as uid 0.
func Isolate(cmd *exec.Cmd, uid, gid int) {
	// Probe with another command, because a command can be started only once.
	trial := exec.Command("unshare", "--net", "true")
	isolate(trial, uid, gid)
	why := "yes"
	if out, err := trial.CombinedOutput(); err != nil {
		why = fmt.Sprintf("%v %s", err, out)
	} else {
		isolate(cmd, uid, gid)
	}
	if cmd.Env == nil {
		cmd.Env = os.Environ()
	}
	// An ordinary user's PATH lacks the directories of ip and nft.
	cmd.Env = append(cmd.Env, isolationVariable+"="+why, "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
}

func isolate(cmd *exec.Cmd, uid, gid int) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	a := cmd.SysProcAttr
	a.Cloneflags = unix.CLONE_NEWUSER | unix.CLONE_NEWNET | unix.CLONE_NEWNS
	a.UidMappings = []syscall.SysProcIDMap{{ContainerID: uid, HostID: uid, Size: 1}}
	a.GidMappings = []syscall.SysProcIDMap{{ContainerID: gid, HostID: gid, Size: 1}}
	a.AmbientCaps = []uintptr{unix.CAP_NET_ADMIN, unix.CAP_NET_RAW, unix.CAP_SYS_ADMIN, unix.CAP_SYS_PTRACE}
	if os.Geteuid() == 0 {
		a.GidMappingsEnableSetgroups = true // to leave root's groups
		a.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
}

// Require prepares the namespaces for a test, or fails the test if there are none.
func Require(t testing.TB) {
	t.Helper()
	if err := isolationError(); err != nil {
		t.Fatal(err)
	}
	// It is down in a new namespace.
	if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Fatalf("cannot set up the loopback interface: %v %s; %s", err, out, advice)
	}
}

// isolationError returns why this process doesn't have its own namespaces.
func isolationError() error {
	switch why := os.Getenv(isolationVariable); why {
	case "yes":
		return nil
	case "":
		return errors.New("network: the tests' main function has to be harness.Apart")
	default:
		return fmt.Errorf("no namespaces (%s): %s", why, advice)
	}
}
