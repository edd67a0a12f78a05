package conf

import (
	"maps"

	"stolon/internal/cluster"
)

// ArchiveCommand is the name of that parameter.
const ArchiveCommand = "archive_command"

// RenderForInit returns the configuration for the first start of a new data directory. It admits no users, and
// doesn't archive: the shutdown that follows would wait for the archive.
func (r Renderer) RenderForInit() Config {
	config := r.Render(Primary, InternalOnly)
	if _, isSet := config.Parameters["archive_mode"]; isSet {
		config.Parameters["archive_mode"] = "off"
	}
	return config
}

// DisableForeignArchive returns config for the first start of data from another cluster. The data's own settings
// would archive into that cluster's archive, whose archiver would then fail at the first file with the same name. So
// only the settings in db's spec apply.
func DisableForeignArchive(db *cluster.DB, config Config) Config {
	config.Parameters = maps.Clone(config.Parameters)
	for name, off := range map[string]string{"archive_mode": "off", ArchiveCommand: ""} {
		if _, isSet := db.Spec.PGParameters[name]; !isSet {
			config.Parameters[name] = off
		}
	}
	return config
}

// OmitForeignArchive returns the parameters inherited from another cluster's data, without the archive settings that
// db's spec doesn't have.
func OmitForeignArchive(db *cluster.DB, inherited map[string]string) map[string]string {
	inherited = maps.Clone(inherited)
	for _, name := range []string{"archive_mode", ArchiveCommand, "archive_library"} {
		if _, isSet := db.Spec.PGParameters[name]; !isSet {
			delete(inherited, name)
		}
	}
	return inherited
}

// SuspendArchiving returns config with an empty archive_command. PostgreSQL then retains the files that it would
// archive.
func SuspendArchiving(config Config) Config {
	config.Parameters = maps.Clone(config.Parameters)
	config.Parameters[ArchiveCommand] = ""
	return config
}
