package cluster

import "testing"

func TestPrimaryAddressHasNoSecrets(t *testing.T) {
	for conninfo, want := range map[string]string{
		"":                                       "",
		"service=primary":                        "",
		"host=a,b user=repl":                     "a,b",
		"hostaddr = '::1' port=6432":             "::1 port 6432",
		`host=a password='x \' host=secret'`:     "a",
		`host=a password=x\ host=secret`:         "a",
		"host= password=secret":                  "",
		"host=a port= password=secret":           "",
		"postgresql://repl:secret@a:6432/?x=y":   "a:6432",
		"postgres://repl:sec/ret@a?sslmode=none": "",
	} {
		if got := (&StandbySettings{PrimaryConninfo: conninfo}).PrimaryAddress(); got != want {
			t.Errorf("address of %q = %q, want %q", conninfo, got, want)
		}
	}
}
