package postgresql

// UpgradeOptions describes an upgrade of the data to another major version.
type UpgradeOptions struct {
	InitDBOptions // without Config, which is that of the data
	From, To      int
	// Parameters is the content of the new version's postgresql.conf.
	Parameters map[string]string
	// Master reports that pg_upgrade is to run on this data. Otherwise a base backup replaces it.
	Master bool
	// DBs are the UIDs of the cluster's DBs, whose replication the keepers restore.
	DBs []string
}

// UpgradeFacts is what an upgrade must know about a running instance.
type UpgradeFacts struct {
	// The data directory of the new version must be initialized with the same encoding, locale, checksums and segment
	// size.
	Encoding, Collate, CType string // of template0
	Checksums                bool
	SegmentMiB               int
	// Libraries are the shared libraries that the functions of any database load.
	Libraries []string

	// Obstacles describes the objects for which pg_upgrade is expected to refuse. It is empty for a standby.
	Obstacles []string

	// LogicalSlots and PhysicalSlots name the slots, except temporary ones and those synchronized from the master.
	LogicalSlots, PhysicalSlots []string
	// Receivers are the application names of the clients that stream physical WAL, and their addresses.
	Receivers map[string]string
	// Subscriptions are named like "orders in database shop", followed by their slot if its name is another one.
	Subscriptions []string
}
