package cluster

// ArchiveOff returns a warning if the cluster was created from another cluster's data and its spec
// doesn't set archive_mode; otherwise "". Such a cluster doesn't archive, because the settings in its
// data refer to the other cluster's archive.
func (s Settings) ArchiveOff() string {
	restored := s.InitMode != nil && *s.InitMode == InitPITR
	hasForeignOrigin := restored || s.StandbyConfig != nil
	if _, configured := s.PGParameters["archive_mode"]; configured || !hasForeignOrigin {
		return ""
	}
	return "this cluster does not archive its WAL, because the archive settings in its data belong to another cluster: " +
		`set archive_mode and archive_command in pgParameters, with a separate archive, or set archive_mode to "off"`
}

// ArchiveStatus is a keeper's report on unarchived WAL. It is zero if there is nothing to report.
type ArchiveStatus struct {
	// Spooled counts the files of former masters that the keeper has yet to archive.
	Spooled int `json:"spooled,omitempty"`
	// Failure is why its last attempt failed. It contains neither the command nor its output.
	Failure string `json:"failure,omitempty"`
	// SpoolFull reports that there is no space to spool more files.
	SpoolFull bool `json:"spoolFull,omitempty"`

	// The rest is reported only by the master.

	// Missing counts the files of former masters, since the last base backup, that are not known to be archived.
	Missing      int    `json:"missing,omitempty"`
	FirstMissing string `json:"firstMissing,omitempty"`
	// Stalled reports that Missing has not changed for so long that keepers have reported what they have.
	Stalled bool `json:"stalled,omitempty"`
}
