package ctl

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
)

// outputName returns the default name of an output file, without its extension.
func outputName(prefix, clusterName string, at time.Time) string {
	return prefix + "-" + strings.ReplaceAll(clusterName, "/", "-") + "-" + at.UTC().Format("20060102T150405Z")
}

// createOutputFile creates a new file that only its owner can read, and removes it if write fails. content names the
// file's content in errors.
func createOutputFile(content, name string, write func(io.Writer) error) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("cannot write the %s: %w; --output names another file", content, err)
	}
	if err := errors.Join(write(f), f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}
