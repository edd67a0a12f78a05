package conf

import (
	"maps"
	"slices"
	"strings"
)

// A backup that is started without stolon must not use the address, the certificate or the archive of the instance that
// it was taken from, nor wait for its standbys. The instance's own data must keep all of these, whoever starts it and
// wherever it is moved. So these parameters are in a file that moves with the data directory, and that backups omit
// (protocol.md K49).
//
// Backups have InstanceDir without its content ("Backing Up the Data Directory" in PostgreSQL's manual), and PostgreSQL
// ignores a file there that isn't named like a segment (SlruScanDirectory in slru.c). That allows include_dir, with
// which a file that can't be opened is an error. With include_if_exists, a reload would then empty the list of
// synchronous standbys (ParseConfigFile in guc-file.l).
const (
	InstanceDir      = "pg_serial"
	InstanceFileName = "stolon.conf"
)

// instancePrefix begins the comments in which postgresql.conf repeats the lines of InstanceFileName. From these, a
// keeper recreates that file in a copy of the data. Users' backups contain this prefix, so it can't change.
const instancePrefix = "#instance: "

// isInstanceParameter reports whether a parameter belongs into InstanceFileName.
func isInstanceParameter(name string) bool {
	return isTLSPolicy(name) || isCertificate(name) || slices.Contains([]string{
		"listen_addresses", SocketDirs, "archive_mode", ArchiveCommand, "archive_library",
		SyncStandbyNames, "synchronized_standby_slots", "restart_after_crash", ReadLease,
		TargetTimeline, RestoreCommand, // a promoted standby keeps these until it restarts
	}, strings.ToLower(name))
}

// MainFile returns the text of postgresql.conf. Together with its InstanceFile and the KeeperPart, it has
// the effect of File.
func MainFile(c Config) string {
	own := maps.Clone(c.Parameters)
	maps.DeleteFunc(own, func(name, _ string) bool { return !isInstanceParameter(name) || c.Recovery.sets(name) })

	// PostgreSQL's default socket directory is writable only for one user on most distributions.
	portable := map[string]string{SocketDirs: DefaultSocketDir}
	for name, value := range c.Parameters {
		if !isInstanceParameter(name) {
			portable[name] = value
		}
	}
	for name, value := range c.Common {
		if portable[name] = value; value == "" {
			delete(portable, name)
		}
	}

	var b strings.Builder
	b.WriteString(File(Config{Parameters: portable, Recovery: c.Recovery}))
	b.WriteString("\n# The settings of this instance alone are in a directory whose content backups omit.\n")
	b.WriteString("include_dir '" + InstanceDir + "'\n")
	for line := range strings.Lines(File(Config{Parameters: own})) {
		b.WriteString(instancePrefix + line)
	}
	return b.String()
}

// InstanceFile returns the text of InstanceFileName for that of a postgresql.conf, or "" if MainFile didn't return it.
func InstanceFile(mainFile string) string {
	var b strings.Builder
	for line := range strings.Lines(mainFile) {
		if setting, found := strings.CutPrefix(line, instancePrefix); found {
			b.WriteString(setting)
		}
	}
	return b.String()
}

// keeperHeading begins the last part of InstanceFileName, which has the parameters that the keeper has for itself.
// postgresql.conf doesn't repeat them, so no copy of the data gets them.
const keeperHeading = "# The settings of this keeper alone.\n"

// KeeperPart returns that part for the configuration.
func KeeperPart(c Config) string {
	own := maps.Clone(c.Parameters)
	maps.DeleteFunc(own, func(name, _ string) bool {
		_, isOwn := c.Common[name]
		return !isOwn
	})
	if len(own) == 0 {
		return ""
	}
	return keeperHeading + File(Config{Parameters: own})
}

// CutKeeperPart returns the text of InstanceFileName without its KeeperPart, and whether it had one.
func CutKeeperPart(text string) (rest string, found bool) {
	rest, _, found = strings.Cut(text, keeperHeading)
	return rest, found
}

// sets reports whether the recovery settings have a parameter. r may be nil.
func (r *Recovery) sets(name string) bool {
	if r == nil {
		return false
	}
	_, isSet := r.Parameters()[name]
	return isSet
}
