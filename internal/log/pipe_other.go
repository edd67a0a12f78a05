//go:build !linux

package log

import "os"

func hasBacklog(*os.File) bool { return false }

func enlargePipe(*os.File) {}
