package cluster

import (
	"strings"
	"testing"
)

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
		"postgresql://repl:secret@a:6432/?x=y":   "a port 6432",
		"postgres://repl:1234/secret@a":          "",
		"postgres://a,b":                         "a,b",
		"postgres://repl:sec/ret@a?sslmode=none": "",
	} {
		if got := (&StandbySettings{PrimaryConninfo: conninfo}).PrimaryAddress(); got != want {
			t.Errorf("address of %q = %q, want %q", conninfo, got, want)
		}
	}
}

func TestOnlyANewSecretThatPostgresWouldLogIsRefused(t *testing.T) {
	with := func(conninfo string) *Spec {
		return &Spec{
			InitMode:      new(InitNew),
			StandbyConfig: &StandbyConfig{StandbySettings: &StandbySettings{PrimaryConninfo: conninfo}},
		}
	}
	const withSecret = "host=a sslpassword=s3cret"

	err := with(withSecret).validateChange(with("host=a"))
	if err == nil || !strings.Contains(err.Error(), "sslpassword") || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("a new sslpassword: got %v, want an error with only the keyword", err)
	}
	if err := with(withSecret).validateChange(with(withSecret)); err != nil {
		t.Errorf("a stored sslpassword: %v", err)
	}
	if err := with("host=a password=s3cret").Validate(); err != nil {
		t.Errorf("a password: %v", err)
	}
}
