package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"syscall"
)

// withRemedy adds what the operator must do to an error of a file or a listening socket. These errors mean the same for
// every flag. Any other refusal to start has its remedy in its own message.
func withRemedy(err error) error {
	var remedy string
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		remedy = fileRemedy(pathErr.Err)
	} else if opErr, ok := errors.AsType[*net.OpError](err); ok && opErr.Op == "listen" {
		remedy = listenRemedy(opErr.Err)
	}
	if remedy == "" {
		return err
	}
	return fmt.Errorf("%w; %s", err, remedy)
}

func fileRemedy(err error) string {
	switch err {
	case syscall.ENOENT:
		return "correct the path, or create or mount what is missing"
	case syscall.ENOTDIR, syscall.EISDIR, syscall.ELOOP, syscall.ENAMETOOLONG:
		return "correct the path"
	case syscall.EACCES, syscall.EPERM:
		return fmt.Sprintf("give user %d, who runs this process, access to that path", os.Geteuid())
	case syscall.EROFS:
		return "mount that file system for writing, or choose another path"
	case syscall.ENOSPC, syscall.EDQUOT:
		return "make room on that file system, but delete none of PostgreSQL's files"
	case syscall.EIO:
		return "see in the kernel's log why that disk fails"
	}
	return ""
}

func listenRemedy(err error) string {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return "stop the program that listens there, or choose another port"
	case errors.Is(err, syscall.EACCES):
		return "choose a port from 1024 on"
	}
	return "write the address as host:port, with an address of this machine"
}
