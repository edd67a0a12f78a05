package wal

import (
	"fmt"
	"strconv"
	"strings"
)

// ParseSize parses a number of bytes, with an optional unit of PostgreSQL: B, kB, MB, GB or TB.
func ParseSize(text string) (uint64, error) {
	digits := strings.TrimRight(text, "kMGTB")
	shift, known := map[string]int{"": 0, "B": 0, "kB": 10, "MB": 20, "GB": 30, "TB": 40}[text[len(digits):]]
	n, err := strconv.ParseUint(strings.TrimSpace(digits), 10, 64-shift)
	if err != nil || !known {
		return 0, fmt.Errorf("%q is not a size such as 1048576, 512kB or 16MB", text)
	}
	return n << shift, nil
}
