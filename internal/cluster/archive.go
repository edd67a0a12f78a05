package cluster

import (
	"slices"
	"strings"

	"stolon/internal/postgresql/wal"
)

// IsOff reports whether PostgreSQL reads the value of a parameter as the Boolean false (manual, "Parameter Names and
// Values").
func IsOff(value string) bool {
	spellings := []string{"off", "of", "false", "fals", "fal", "fa", "f", "no", "n", "0"}
	return slices.Contains(spellings, strings.ToLower(value))
}

// ArchiveMode returns the archive_mode of pgParameters as "on" or "always", or "" if it is off.
func (s Settings) ArchiveMode() string {
	switch mode := strings.ToLower(s.PGParameters["archive_mode"]); {
	case mode == "" || IsOff(mode):
		return ""
	case mode == "always":
		return mode
	default:
		return "on"
	}
}

// LacksArchiveCommand reports whether pgParameters turn archiving on, but name neither a command nor a library.
func (s Settings) LacksArchiveCommand() bool {
	return s.ArchiveMode() != "" && s.PGParameters["archive_command"] == "" && s.PGParameters["archive_library"] == ""
}

// ArchiveOff returns a warning if the cluster was created from another cluster's data and its spec
// doesn't set archive_mode; otherwise "". Such a cluster doesn't archive, because the settings in its
// data refer to the other cluster's archive.
func (s Settings) ArchiveOff() string {
	restored := s.InitMode != nil && *s.InitMode == InitPITR
	hasForeignOrigin := restored || s.StandbyConfig != nil
	if _, configured := s.PGParameters["archive_mode"]; configured || !hasForeignOrigin {
		return ""
	}
	return "this cluster does not archive its WAL, because it inherits no archive settings from another cluster: " +
		`set archive_mode and archive_command in pgParameters, with a separate archive, or set archive_mode to "off"`
}

// RestoresFromArchive reports whether the spec has a command that reads WAL from an archive.
func (s Settings) RestoresFromArchive() bool {
	var archives []*ArchiveRecoverySettings
	if s.PITRConfig != nil {
		archives = append(archives, s.PITRConfig.ArchiveRecoverySettings)
	}
	if s.StandbyConfig != nil {
		archives = append(archives, s.StandbyConfig.ArchiveRecoverySettings)
	}
	for _, archive := range archives {
		if archive != nil && archive.RestoreCommand != "" {
			return true
		}
	}
	return s.PGParameters["restore_command"] != ""
}

// ArchiveStatus is a keeper's report on the WAL that is not archived yet.
type ArchiveStatus struct {
	// Backlog counts the files that the keeper has yet to archive.
	Backlog int `json:"backlog,omitempty"`
	// Failure is why the keeper's last attempt to archive a file failed. It contains neither the command nor the
	// command's output.
	Failure string `json:"failure,omitempty"`
	// UnarchivedFrom is the beginning of the first segment that a primary has yet to archive, or 0 if that is unknown. It
	// is reported only with archive_mode on, with which no standby archives that WAL.
	UnarchivedFrom wal.LSN `json:"unarchivedFrom,omitempty"`
}
