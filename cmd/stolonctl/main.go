// Command stolonctl administers a cluster. The commands are in package internal/ctl.
package main

import (
	"os"

	"stolon/internal/ctl"
)

func main() {
	os.Exit(ctl.Main(os.Args[1:]))
}
