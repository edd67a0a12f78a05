package cluster

import (
	"cmp"
	"regexp"
	"strings"
	"time"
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

// conninfoSetting matches one keyword of a connection string with its value, which may be quoted.
var conninfoSetting = regexp.MustCompile(`(?s)(\w+)\s*=\s*('(?:\\.|[^'\\])*'|(?:\\.|\S)*)`)

// conninfoURI matches a connection URI, and captures its hosts. It captures nothing if a later "@" suggests that they
// are a part of a password.
var conninfoURI = regexp.MustCompile(`^postgres(?:ql)?://(?:(?:[^@/]*@)?([^/?@]*)(?:[/?][^@]*)?$)?`)

// PrimaryAddress returns the hosts and ports in PrimaryConninfo, or "" if it names no host. s may be nil.
func (s *StandbySettings) PrimaryAddress() string {
	conninfo := s.Conninfo()
	if match := conninfoURI.FindStringSubmatch(conninfo); match != nil {
		return match[1]
	}

	values := map[string]string{}
	for _, match := range conninfoSetting.FindAllStringSubmatch(conninfo, -1) {
		values[match[1]] = strings.Trim(match[2], "'")
	}
	host := cmp.Or(values["host"], values["hostaddr"])
	if strings.Contains(host+values["port"], "=") {
		return "" // after an empty value, libpq takes the next setting for the value, and that may be a password
	}
	if host == "" || values["port"] == "" {
		return host
	}
	return host + " port " + values["port"]
}
