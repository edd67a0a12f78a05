package postgresql

// UpgradeOptions describes an upgrade of the data to another major version.
type UpgradeOptions struct {
	InitDBOptions // without Config, which is that of the data
	To            int
	// Parameters is the content of the new version's postgresql.conf.
	Parameters map[string]string
	// Master reports that pg_upgrade is to run on this data. Otherwise a base backup replaces it.
	Master bool
}

// UpgradeFacts is what the new version must have in common with a running instance.
type UpgradeFacts struct {
	Encoding, Collate, CType string // of template0
	Checksums                bool
	SegmentMiB               int
	// Libraries are those that the functions of any database load.
	Libraries []string
}
