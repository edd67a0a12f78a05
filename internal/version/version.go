// Package version reports the version of the running program.
package version

import "runtime/debug"

// unknown is what 0.17 prints for a program that was built without a version.
const unknown = "No version defined at build time"

// stamp is set by ./build with the linker's -X flag.
var stamp = unknown

// String returns the version that ./build stamped. For a program from "go build" or "go install"
// it returns the module version that Go derived from the Git checkout, if there is one.
func String() string {
	if stamp != unknown {
		return stamp
	}
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "" || info.Main.Version == "(devel)" {
		return unknown
	}
	return info.Main.Version
}
