package daemon

import "testing"

func TestSourceAddress(t *testing.T) {
	for _, endpoint := range []string{"http://127.0.0.1:2379", "127.0.0.1:2379", "127.0.0.1"} {
		if got := sourceAddress(t.Context(), endpoint); got != "127.0.0.1" {
			t.Errorf("sourceAddress(%q) = %q, want 127.0.0.1", endpoint, got)
		}
	}
}
