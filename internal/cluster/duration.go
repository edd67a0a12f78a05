package cluster

import (
	"fmt"
	"strings"
	"time"
)

// Duration is a time.Duration whose JSON is a Go duration string, such as
// "1m30s". Decoding also accepts the bare number 0.
type Duration struct{ time.Duration }

// MarshalText writes Go's form: "5s", "5m0s".
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalJSON accepts a Go duration, with or without quotes.
func (d *Duration) UnmarshalJSON(b []byte) error {
	if string(b) == "null" {
		return nil
	}
	v, err := time.ParseDuration(strings.Trim(string(b), `"`))
	if err != nil {
		return fmt.Errorf(`expected a duration such as "20s", "1m30s" or "48h", found %.40s`, b)
	}
	d.Duration = v
	return nil
}
