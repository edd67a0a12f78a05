package postmaster

import (
	"strings"
	"testing"

	"stolon/internal/postgresql/internal/testutil"
)

func TestValidationMessagesOmitValues(t *testing.T) {
	const secret = "AWS_SECRET=s3cret 12345"
	for name, tt := range map[string]struct{ output, want string }{
		"a name that isn't known": {`LOG:  unrecognized configuration parameter "p" in file "/x/postgresql.conf" line 3`,
			`unrecognized configuration parameter "p"`},
		"a value": {`LOG:  invalid value for parameter "p": "` + secret + `"`,
			`invalid value for parameter "p"`},
		"a number": {`LOG:  12345 kB is outside the valid range for parameter "p" (64 kB .. 100 kB)`,
			`the value is outside the valid range for parameter "p" (64 kB .. 100 kB)`},
		"a type":         {`LOG:  parameter "p" requires a Boolean value`, `parameter "p" requires a Boolean value`},
		"something else": {`FATAL:  cannot use ` + secret, ""},
	} {
		o := testutil.Options(t)
		testutil.Script(t, o.BinDir, "postgres",
			"grep -q s3cret \"$2/postgresql.conf\" || exit 0\ncat >&2 <<'EOF'\n"+tt.output+"\nEOF\nexit 1")
		rejected, err := newPostmaster(t, o).ValidateParameters(t.Context(), map[string]string{"p": secret})
		if rejected["p"].Reason != tt.want || (err == nil) != (tt.want != "") {
			t.Errorf("%s: rejected with %q, %v, want %q", name, rejected["p"].Reason, err, tt.want)
		}
		if err != nil && strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: the error contains the value: %v", name, err)
		}
	}
}
