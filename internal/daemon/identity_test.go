package daemon

import (
	"regexp"
	"strings"
	"testing"
)

func TestUIDBeginsWithName(t *testing.T) {
	n := NameFlag{name: "proxy_1"}
	a, b := n.NewUID(), n.NewUID()
	if !regexp.MustCompile(`^proxy_1-[0-9a-f]{8}$`).MatchString(a) || a == b {
		t.Errorf("NewUID() = %q, then %q, want two that begin with the name", a, b)
	}
	for host, want := range map[string]string{
		"db1":                   "db1",
		"db1.example.com":       "db1",
		"straße":                "strae",
		"":                      "",
		strings.Repeat("a", 63): strings.Repeat("a", maxNameLength),
		strings.Repeat("a", maxNameLength-1) + "-b": strings.Repeat("a", maxNameLength-1),
	} {
		if got := hostLabel(host); got != want {
			t.Errorf("hostLabel(%q) = %q, want %q", host, got, want)
		}
	}
	for name, ok := range map[string]bool{
		"": true, "DB-1_a": true, "a b": false, "a/b": false, "a.b": false, strings.Repeat("a", maxNameLength+1): false,
	} {
		if err := (&NameFlag{name: name}).Check(); (err == nil) != ok {
			t.Errorf("Check() of %q = %v", name, err)
		}
	}
}

func TestIdentifiers(t *testing.T) {
	uid := regexp.MustCompile(`^[0-9a-f]{8}$`)
	if a, b := NewUID(), NewUID(); !uid.MatchString(a) || a == b {
		t.Errorf("NewUID = %q, then %q", a, b)
	}
	boot := regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
	if a := NewBootUUID(); !boot.MatchString(a) {
		t.Errorf("NewBootUUID = %q", a)
	}
}
