package hook

import (
	"strings"
	"testing"
	"time"
)

func TestCommand(t *testing.T) {
	t.Setenv("STPROXY_STORE_PASSWORD", "secret")
	for _, tc := range []struct {
		name, line string
		timeout    time.Duration
		want       string // in the error; "" for none
	}{
		{"gets its variables", `test "$ROLE" = master`, time.Minute, ""},
		{"gets no password", `test -z "$STPROXY_STORE_PASSWORD"`, time.Minute, ""},
		{"fails", "echo broken >&2; exit 3", time.Minute, `exit status 3; output: "broken"`},
		{"hangs", "sleep 600 & wait", 50 * time.Millisecond, "killed after 50ms"},
	} {
		err := Command(tc.line, tc.timeout)(t.Context(), "ROLE=master")
		if (err == nil) != (tc.want == "") || (err != nil && !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: got %v, want %q", tc.name, err, tc.want)
		}
	}
}
