package cluster_test

import (
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
)

func TestPgIdentSyntax(t *testing.T) {
	tests := []struct {
		line, err string
		patterns  []string
	}{
		{line: ""},
		{line: "  # a comment, with /(three fields"},
		{line: "certs\tweb.example.com app# a comment"},
		{line: `certs "CN=Web Server,O=Example" app`},
		{line: `certs "@web" app`},
		{line: `/certs /^(.*)\.example$ \1`, patterns: []string{`^(.*)\.example$`}},
		{line: `certs "/^a{1,2}""#$" /^app`, patterns: []string{`^a{1,2}"#$`, "^app"}},
		{line: "certs web", err: "must have the form"},
		{line: "certs web #app", err: "must have the form"},
		{line: "certs web server app", err: "must have the form"},
		{line: "include maps.conf", err: "must have the form"},
		{line: "certs web,batch app", err: "has a list of names"},
		{line: "certs @names app", err: "includes a file"},
		{line: `certs "web app`, err: "lacks a closing double quote"},
		{line: "certs web app\ncerts batch app", err: "must be a single line"},
		{line: `certs web app\`, err: "must be a single line"},
		{line: "certs web " + strings.Repeat("a", 5000), err: "is longer than"},
	}
	for _, tt := range tests {
		spec := parse(t, `{"initMode":"new"}`)
		spec.PGIdent = []string{tt.line}
		err := spec.Validate()
		if (err == nil) != (tt.err == "") || (err != nil && !strings.Contains(err.Error(), tt.err)) {
			t.Errorf("%.50q: got error %v, want %q", tt.line, err, tt.err)
		}
		if got := cluster.IdentPatterns(tt.line); !slices.Equal(got, tt.patterns) {
			t.Errorf("%.50q: got patterns %q, want %q", tt.line, got, tt.patterns)
		}
	}
}

func TestPgIdentExcludesIdentFile(t *testing.T) {
	spec := parse(t, `{"initMode":"new","pgIdent":[],"pgParameters":{"ident_file":"/etc/maps"}}`)
	if err := spec.Validate(); err == nil || !strings.Contains(err.Error(), "ident_file") {
		t.Errorf("got %v, want an error about ident_file", err)
	}
}
