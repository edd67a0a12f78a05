package reconcile

import (
	"maps"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// archives are the parameters by which an instance archives its WAL.
var archives = []string{"archive_mode", "archive_command", "archive_library"}

// withoutArchive returns the configuration for the first start of data that came from
// another cluster. Its settings would have it archive into that cluster's archive,
// whose own archiver then fails at the first file of the same name. Only what the spec
// itself says counts.
func withoutArchive(db *cluster.DB, config conf.Config) conf.Config {
	config.Parameters = maps.Clone(config.Parameters)
	for name, off := range map[string]string{"archive_mode": "off", "archive_command": ""} {
		if _, asked := db.Spec.PGParameters[name]; !asked {
			config.Parameters[name] = off
		}
	}
	return config
}

// OwnArchive returns params, the parameters that the data came with,
// without another cluster's archive.
func (r Run) OwnArchive(params map[string]string) map[string]string {
	if !r.ForeignArchive {
		return params
	}
	params = maps.Clone(params)
	for _, name := range archives {
		if _, asked := r.DB.Spec.PGParameters[name]; !asked {
			delete(params, name)
		}
	}
	return params
}

// firstConfig returns the configuration that a db is made with. It admits no users yet,
// and doesn't archive: the first stop would wait for the archive.
func (in Input) firstConfig(db *cluster.DB) conf.Config {
	config := in.Config(db, Primary, true)
	if _, asked := config.Parameters["archive_mode"]; asked {
		config.Parameters["archive_mode"] = "off"
	}
	return config
}

// WithoutArchiveCommand returns config with an empty archive_command, with which PostgreSQL keeps the files that
// it would archive.
func WithoutArchiveCommand(config conf.Config) conf.Config {
	config.Parameters = maps.Clone(config.Parameters)
	config.Parameters["archive_command"] = ""
	return config
}

// AwaitsRoute reports whether the keeper's DB is the elected master, but clients are not routed to it.
func AwaitsRoute(cd *cluster.ClusterData, keeperUID string) bool {
	if cd == nil {
		return false
	}
	master := cd.Master()
	return master != nil && master.Spec.KeeperUID == keeperUID && cd.Proxy.Spec.MasterDBUID != master.UID
}
