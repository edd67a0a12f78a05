package cluster

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"stolon/internal/postgresql/conninfo"
)

// Upstream is what the master of a standby cluster has received from the external primary. It is informational.
type Upstream struct {
	// Silence is how long nothing has arrived: no message of the primary, and no WAL from its archive.
	Silence time.Duration `json:"silence"` // nanoseconds in JSON
	// Heard is false if nothing has arrived since the keeper began to observe this primary. Silence is then a lower bound.
	Heard bool `json:"heard,omitempty"`
	// Overdue reports that a primary that can be reached would have sent a message by now, even if it is idle.
	Overdue bool `json:"overdue,omitempty"`
	// LastCommit is when the last replayed transaction ended, by the primary's clock; zero if that is unknown.
	LastCommit time.Time `json:"lastCommit,omitzero"`
}

// PrimaryAddress returns the hosts and ports in PrimaryConninfo, or "" if it names no host. s may be nil.
func (s *StandbySettings) PrimaryAddress() string {
	settings, _ := conninfo.Parse(s.Conninfo()) // a malformed one has no settings
	host, port := cmp.Or(settings["host"], settings["hostaddr"]), settings["port"]
	if strings.Contains(settings["dbname"], "@") {
		return "" // in a URI such as postgres://user:123/abc@host, the port is a part of the password
	}
	if host == "" || strings.Trim(port, ",") == "" {
		return host
	}
	return host + " port " + port
}

// validateConninfo refuses a changed PrimaryConninfo with a secret that conf.SplitPassword can't give to PostgreSQL
// without its being logged. c and previous may be nil.
func (c *StandbyConfig) validateConninfo(previous *StandbyConfig) error {
	if c == nil || (previous != nil && previous.StandbySettings.Conninfo() == c.StandbySettings.Conninfo()) {
		return nil
	}
	settings, _ := conninfo.Parse(c.StandbySettings.Conninfo()) // the keeper reports a malformed one
	delete(settings, "password")
	if secrets := settings.Secrets(); len(secrets) > 0 {
		return fmt.Errorf("standbyConfig.standbySettings.primaryConninfo has %s, which PostgreSQL would log; "+
			"put that in the keepers' ~/.pg_service.conf, and name its section with service=", secrets[0])
	}
	return nil
}
