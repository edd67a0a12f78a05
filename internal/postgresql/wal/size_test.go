package wal

import (
	"fmt"
	"testing"
)

func TestParseSize(t *testing.T) {
	for text, want := range map[string]uint64{"0": 0, "7B": 7, "2kB": 2048, "16MB": 16 << 20, "1 GB": 1 << 30} {
		if got, err := ParseSize(text); got != want || err != nil {
			t.Errorf("ParseSize(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "MB", "-1", "1M", "10s", "1.5GB", "16777216TB"} {
		if got, err := ParseSize(text); err == nil {
			t.Errorf("ParseSize(%q) = %d, want an error", text, got)
		}
	}
}

func FuzzParseSize(f *testing.F) {
	f.Add("16777215TB")
	f.Fuzz(func(t *testing.T, text string) {
		n, _ := ParseSize(text)
		if again, err := ParseSize(fmt.Sprint(n)); again != n || err != nil {
			t.Errorf("ParseSize(%q) = %d, which parses as %d, %v", text, n, again, err)
		}
	})
}
