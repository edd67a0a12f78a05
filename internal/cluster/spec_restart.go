package cluster

// RestartSettings are the fields of the cluster spec from which a keeper derives parameters that PostgreSQL reads only
// at its start. They are the rows of specTable with effectRestart.
//
// Such a field travels from the cluster spec to the spec of each DB, and from there to postgresql.conf. The sentinel,
// the keeper and the previews of stolonctl pass and compare this struct as a whole, so only this file lists the fields.
type RestartSettings struct {
	MaxStandbys          uint16
	AdditionalWalSenders uint16
	UsePgrewind          bool
}

// RestartSettings returns the values that the cluster spec asks for.
func (s Settings) RestartSettings() RestartSettings {
	return RestartSettings{
		MaxStandbys:          s.MaxStandbys,
		AdditionalWalSenders: s.AdditionalWalSenders,
		UsePgrewind:          s.UsePgrewind,
	}
}

// RestartSettings returns the values that the leading sentinel has last copied to the DB.
func (s *DBSpec) RestartSettings() RestartSettings {
	return RestartSettings{
		MaxStandbys:          s.MaxStandbys,
		AdditionalWalSenders: s.AdditionalWalSenders,
		UsePgrewind:          s.UsePgrewind,
	}
}

// SetRestartSettings copies the values to the DB's spec.
func (s *DBSpec) SetRestartSettings(r RestartSettings) {
	s.MaxStandbys = r.MaxStandbys
	s.AdditionalWalSenders = r.AdditionalWalSenders
	s.UsePgrewind = r.UsePgrewind
}
