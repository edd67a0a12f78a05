package cluster

// ArchiveOff says that the cluster doesn't archive its WAL because it was made from
// another cluster's data, and what to do about it. It returns "" when the cluster archives,
// or the spec says whether it should. The settings in that data name the other cluster's
// archive, so they are not taken over.
func (set Settings) ArchiveOff() string {
	made := set.InitMode != nil && *set.InitMode == InitPITR || set.StandbyConfig != nil
	if _, told := set.PGParameters["archive_mode"]; told || !made {
		return ""
	}
	return "this cluster does not archive its WAL, as the archive that its data came with is another cluster's: " +
		`set archive_mode and archive_command in pgParameters, with a place of its own, or archive_mode to "off" if that is wanted`
}

// ArchiveStatus is what a keeper reports about WAL that is not archived. It is zero if there is nothing to report.
type ArchiveStatus struct {
	// Spooled counts the files of former masters that the keeper has yet to archive.
	Spooled int `json:"spooled,omitempty"`
	// Failure is why its last attempt failed. It contains neither the command nor its output.
	Failure string `json:"failure,omitempty"`
	// SpoolFull reports that the keeper has no room to spool more files.
	SpoolFull bool `json:"spoolFull,omitempty"`

	// The rest is reported only by the master.

	// Overdue counts the files that wait for the master's own archiver, if the oldest has waited unusually long.
	Overdue int `json:"overdue,omitempty"`
	// Missing counts the files of former masters, since the last base backup, that are not known to be archived.
	Missing      int    `json:"missing,omitempty"`
	FirstMissing string `json:"firstMissing,omitempty"`
	// Stalled reports that Missing has not changed for so long that keepers have reported what they have.
	Stalled bool `json:"stalled,omitempty"`
}
