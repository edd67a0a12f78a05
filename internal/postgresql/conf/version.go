package conf

import (
	"fmt"
	"regexp"
	"strconv"
)

// versionNumber skips the names of the program and the vendor, and ignores any suffix, such as beta1.
var versionNumber = regexp.MustCompile(`^(?:\S+ \([^)]*\) )?(\d+)(?:\.(\d+))?`)

// ParseVersion parses the output of "postgres -V" or the content of PG_VERSION.
func ParseVersion(s string) (major, minor int, err error) {
	m := versionNumber.FindStringSubmatch(s)
	if m == nil {
		return 0, 0, fmt.Errorf("no PostgreSQL version in %q", s)
	}
	if major, err = strconv.Atoi(m[1]); err != nil {
		return 0, 0, fmt.Errorf("PostgreSQL version in %q: %w", s, err)
	}
	if m[2] != "" {
		if minor, err = strconv.Atoi(m[2]); err != nil {
			return 0, 0, fmt.Errorf("PostgreSQL version in %q: %w", s, err)
		}
	}
	return major, minor, nil
}
