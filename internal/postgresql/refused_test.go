package postgresql

import (
	"context"
	"strings"
	"testing"
)

func TestReasonsOfARefusalHoldNoValue(t *testing.T) {
	const secret = "AWS_SECRET=s3cret 12345"
	for name, tt := range map[string]struct{ says, want string }{
		"a name that isn't known": {`LOG:  unrecognized configuration parameter "p" in file "/x/postgresql.conf" line 3`, `unrecognized configuration parameter "p"`},
		"a value":                 {`LOG:  invalid value for parameter "p": "` + secret + `"`, `invalid value for parameter "p"`},
		"a number":                {`LOG:  12345 kB is outside the valid range for parameter "p" (64 kB .. 100 kB)`, `the value is outside the valid range for parameter "p" (64 kB .. 100 kB)`},
		"a type":                  {`LOG:  parameter "p" requires a Boolean value`, `parameter "p" requires a Boolean value`},
		"something else":          {`FATAL:  cannot use ` + secret, ""},
	} {
		i := shell(t, "postgres", "grep -q s3cret \"$2/postgresql.conf\" || exit 0\ncat >&2 <<'EOF'\n"+tt.says+"\nEOF\nexit 1")
		refused, err := i.ValidateParameters(context.Background(), map[string]string{"p": secret})
		if refused["p"].Reason != tt.want || (err == nil) != (tt.want != "") {
			t.Errorf("%s: refused for %q, %v, want %q", name, refused["p"].Reason, err, tt.want)
		}
		if err != nil && strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: the error tells the value: %v", name, err)
		}
	}
}
