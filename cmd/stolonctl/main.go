// Command stolonctl administers a cluster. Its commands are in package internal/ctl.
package main

import (
	"os"

	"stolon/internal/ctl"
)

func main() {
	os.Exit(ctl.Run(os.Args[1:], ctl.HostSystem()))
}
