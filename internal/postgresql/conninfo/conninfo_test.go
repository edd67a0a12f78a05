package conninfo

import (
	"maps"
	"testing"
)

func TestParseReadsBothForms(t *testing.T) {
	for text, want := range map[string]Settings{
		"":                                    {},
		" host = a\nport=1 host=b user=":      {"host": "b", "port": "1", "user": ""},
		`password='a\' \\b'user=c\ d'e`:       {"password": `a' \b`, "user": "c d'e"},
		"options='password=x' requiressl=1":   {"options": "password=x", "sslmode": "require"},
		"postgresql://":                       {},
		"postgres://a:5432/d@b":               {"host": "a", "port": "5432", "dbname": "d@b"},
		"postgres://u:s%40c+t@a:1,[::1],b:2":  {"user": "u", "password": "s@c+t", "host": "a,::1,b", "port": "1,,2"},
		"postgres://%2Frun/d?ssl=true&user=":  {"host": "/run", "dbname": "d", "sslmode": "require", "user": ""},
		"postgres://u:old@a?pass%77ord=new&":  {"user": "u", "password": "new", "host": "a"},
		"postgres://?options=-c%20a%3Db%20-e": {"options": "-c a=b -e"},
	} {
		got, err := Parse(text)
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("Parse(%q) = %q, %v, want %q", text, got, err, want)
		}
		if again, err := Parse(want.String()); err != nil || !maps.Equal(again, want) {
			t.Errorf("Parse(%q) = %q, %v, want the same settings", want, again, err)
		}
	}
}

func TestParseRejectsTextInWhichASecretIsMisplaced(t *testing.T) {
	for _, text := range []string{
		"host=a password=se cret",
		"host=a password='secret",
		"host= password=secret",
		"sslkey= sslpassword=secret",
		"postgres://b:se@cret@a",
		"postgres://b:se/cret@a",
		"postgres://b:se%cret@a",
		"postgres://a?password=se&cret",
		" postgres://b:secret@a?port=1",
	} {
		if got, err := Parse(text); err == nil || !MayHaveSecret(text) {
			t.Errorf("Parse(%q) = %q, %v, and MayHaveSecret = %t; want an error and true", text, got, err, MayHaveSecret(text))
		}
	}
}
