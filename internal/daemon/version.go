package daemon

import "runtime/debug"

// unknownVersion is what 0.17 prints for a program that was built without a version.
const unknownVersion = "No version defined at build time"

// versionStamp is set by ./build with the linker's -X flag.
var versionStamp = unknownVersion

// Version returns the version that ./build stamped. For a program from "go build" or "go install"
// it returns the module version that Go derived from the Git checkout, if there is one.
func Version() string {
	if versionStamp != unknownVersion {
		return versionStamp
	}
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "" || info.Main.Version == "(devel)" {
		return unknownVersion
	}
	return info.Main.Version
}
