package cluster_test

import (
	"testing"

	"stolon/internal/cluster"
)

func TestNames(t *testing.T) {
	for name, ok := range map[string]bool{
		"main": true, "my cluster": true, "team/prod": true, "Größe": true, "a..b": true,
		"../../x": false, ".": false, "..": false, "a/../b": false, "/": false, "a\nb": false, "a\x1b[2J": false,
		"\x00": false, "\xff": false,
	} {
		if err := cluster.ValidateName(name); (err == nil) != ok {
			t.Errorf("CheckName(%q) = %v, want ok %t", name, err, ok)
		}
	}
	for uid, ok := range map[string]bool{
		"keeper0": true, "a1b2c3d4": true, "": false, "..": false, "a/b": false, "a b": false,
		"a\n": false,
	} {
		if got := cluster.ValidUID(uid); got != ok {
			t.Errorf("ValidUID(%q) = %t", uid, got)
		}
	}
	if got, want := cluster.Printable("a\nb\x1b[2J"), `a\nb\x1b[2J`; got != want {
		t.Errorf("Printable = %s, want %s", got, want)
	}
}
