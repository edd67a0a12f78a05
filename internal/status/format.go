package status

import (
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Seconds is a duration that JSON shows in seconds, with one decimal.
type Seconds time.Duration

func seconds(d time.Duration) *Seconds {
	s := Seconds(d)
	return &s
}

// Duration returns s as a time.Duration, or 0 if s is nil.
func (s *Seconds) Duration() time.Duration { return time.Duration(valueOrZero(s)) }

// MarshalJSON implements json.Marshaler.
func (s Seconds) MarshalJSON() ([]byte, error) {
	return strconv.AppendFloat(nil, math.Round(time.Duration(s).Seconds()*10)/10, 'f', -1, 64), nil
}

// FormatDuration truncates a duration to one unit: 7s, 3m, 2h, 5d.
func FormatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	in := func(unit time.Duration) string { return strconv.FormatInt(int64(d/unit), 10) }

	switch {
	case d < 2*time.Minute:
		return in(time.Second) + "s"
	case d < 2*time.Hour:
		return in(time.Minute) + "m"
	case d < 2*day:
		return in(time.Hour) + "h"
	}
	return in(day) + "d"
}

// FormatBytes returns a size with a decimal unit: 0 B, 16 kB, 40 MB, 1.2 GB.
func FormatBytes(n uint64) string {
	if n < 1000 {
		return strconv.FormatUint(n, 10) + " B"
	}

	f := float64(n)
	for _, unit := range []string{"kB", "MB", "GB", "TB"} {
		f /= 1000
		if f < 10 && unit != "kB" {
			return strconv.FormatFloat(f, 'f', 1, 64) + " " + unit
		}
		if f < 999.5 {
			return strconv.FormatFloat(f, 'f', 0, 64) + " " + unit
		}
	}
	return strconv.FormatFloat(f, 'f', 0, 64) + " TB"
}

// Sentence returns the text with a capital first letter and a full stop.
func Sentence(text string) string {
	if text == "" {
		return ""
	}
	first, size := utf8.DecodeRuneInString(text)
	text = string(unicode.ToUpper(first)) + text[size:]
	if strings.HasSuffix(text, ".") || strings.HasSuffix(text, "?") {
		return text
	}
	return text + "."
}

func plural(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

func commaList(items []string) string { return strings.Join(items, ", ") }

func valueOrZero[T any](p *T) T {
	if p == nil {
		var zero T
		return zero
	}
	return *p
}
