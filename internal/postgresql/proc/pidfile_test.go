package proc

import "testing"

func TestParsePIDFile(t *testing.T) {
	complete := "4711\n/data\n1700000000\n5432\n/tmp\n127.0.0.1\n 1234 5\nready   \n"
	tests := []struct {
		name, text string
		want       PIDFile
	}{
		{"complete", complete, PIDFile{4711, "127.0.0.1", "5432", "/tmp", "ready", "1234 5"}},
		{"before it listens", "4711\n/data\n1700000000\n5432\n/tmp\n", PIDFile{PID: 4711}},
		{"partly written", "47", PIDFile{}},
		{"empty", "", PIDFile{}},
		{"single-user server", "-4711\n/data\n", PIDFile{PID: -4711}},
		{"garbage", "x\n\n\n", PIDFile{}},
		{"process ID out of range", "99999999999\n/data\n", PIDFile{}},
	}
	for _, tt := range tests {
		if got := parsePIDFile(tt.text); got != tt.want {
			t.Errorf("%s: parsePIDFile(%q) = %+v, want %+v", tt.name, tt.text, got, tt.want)
		}
	}
}

func FuzzParsePIDFile(f *testing.F) {
	f.Add("4711\n/data\n1700000000\n5432\n/tmp\n127.0.0.1\n 1234 5\nready   \n")
	f.Fuzz(func(t *testing.T, text string) { parsePIDFile(text) })
}
