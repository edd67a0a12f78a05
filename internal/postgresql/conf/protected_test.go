package conf

import (
	"maps"
	"slices"
	"testing"
)

// protocol.md K36.
func TestFailedStartWeakensNothing(t *testing.T) {
	const (
		badKey = `private key file "new.key" has group or world access`
		badCA  = `could not load root certificate file "ca.crt": No such file or directory`
	)
	withTLS := params{"ssl": "on", "ssl_key_file": "old.key", "ssl_ca_file": "old.crt", "ssl_ciphers": "ALL"}
	desired := params{
		"ssl": "on", "ssl_key_file": "new.key", "ssl_ca_file": "ca.crt", "ssl_crl_file": "crl", "ssl_crl_dir": "crls",
		"ssl_ciphers": "HIGH", "ssl_min_protocol_version": "TLSv1.3", "ssl_of_a_later_version": "on",
		"fsync": "on", "archive_mode": "on", "data_sync_retry": "off", "shared_preload_libraries": "pgaudit",
		"unix_socket_permissions": "0700",
	}
	inEffect := params{
		"archive_mode": "off", "data_sync_retry": "on", "shared_preload_libraries": "", "unix_socket_permissions": "0777",
	}
	libraries, key := []string{"shared_preload_libraries"}, []string{"ssl_key_file"}

	tests := []struct {
		name     string
		atStart  params
		messages []string
		want     []string
	}{
		{"TLS was off", params{}, []string{badKey}, nil},
		{"a self-signed certificate", params{"ssl": "on"}, []string{badKey}, nil},
		{"a previous key", withTLS, []string{badKey}, key},
		{"the previous key fails too", withTLS, []string{badKey, badKey}, nil},
		{"the first error is unknown", withTLS, []string{"", badKey}, key},
		{"a library is missing too", withTLS, []string{badKey, `"pgaudit"`}, slices.Concat(libraries, key)},
		{"an authority", withTLS, []string{badCA}, nil},
		{"a revocation list", withTLS, []string{`could not load SSL certificate revocation list file "crl"`}, nil},
		{"ciphers", withTLS, []string{"could not set the cipher list (no valid ciphers available)"}, nil},
		{"protocols", withTLS, []string{"could not set SSL protocol version range"}, nil},
		{"an I/O error", params{"fsync": "off"}, []string{`could not fsync file "base/1"`}, nil},
		{"an error that quotes a value", params{}, []string{`must be "on"`}, nil},
	}
	for _, tt := range tests {
		db := dbWith(desired)
		good := LastGood{}.StartedWith(Config{Parameters: tt.atStart}).AfterStart(db, inEffect)
		got := desired
		for _, message := range tt.messages {
			good = good.AfterFailedStart(db, Config{Parameters: got}, message)
			got = maps.Clone(desired)
			good.revert(got, db)
		}
		if reverted := Changed(desired, got); !slices.Equal(reverted, tt.want) {
			t.Errorf("%s: got %v reverted, want %v", tt.name, reverted, tt.want)
		}
	}
}

// protocol.md K36.
func TestRejectedValueWeakensNothing(t *testing.T) {
	const typo = "typo"
	tests := []struct{ name, ssl, lastGood, want string }{
		{"ssl", typo, "off", typo},
		{"ssl", typo, "", typo},
		{"ssl_min_protocol_version", "on", "TLSv1.2", typo},
		{"ssl_crl_dir", "on", "", typo},
		{"ssl_min_protocol_version", "off", "TLSv1.2", "TLSv1.2"},
		{"ssl_passphrase_command_supports_reload", "on", "on", "on"},
		{"fsync", "off", "off", "on"},
		{"full_page_writes", "off", "false", "on"},
		{"synchronous_commit", "off", "local", "on"},
		{"synchronous_commit", "off", "remote_apply", "remote_apply"},
		{"password_encryption", "off", "", "scram-sha-256"},
	}
	for _, tt := range tests {
		desired := params{"ssl": tt.ssl}
		desired[tt.name] = typo
		r := Renderer{DB: dbWith(desired), Rejected: Rejected{Parameters: map[string]RejectedValue{tt.name: {Value: typo}}}}
		if tt.lastGood != "" {
			r.LastGood.Parameters = params{tt.name: tt.lastGood}
		}
		if got, _ := r.userParameters(); got[tt.name] != tt.want {
			t.Errorf("%s after %q, with ssl %s: got %q, want %q", tt.name, tt.lastGood, tt.ssl, got[tt.name], tt.want)
		}
	}
}

// protocol.md K36.
func TestFailedStartOmitsOnlyTheLibraryAtFault(t *testing.T) {
	missing := func(name string) string { return `could not access file "` + name + `": No such file or directory` }
	tests := []struct {
		name, loaded, desired string
		messages              []string
		want                  string
	}{
		{"another parameter", "", "pgaudit", []string{"could not map anonymous shared memory"}, "pgaudit"},
		{"no known cause", "", "pgaudit", []string{"", ""}, "pgaudit"},
		{"a typo", "", "pgaudti", []string{missing("pgaudti")}, ""},
		{"a typo beside a new library", "a", "pgaudit, b, a", []string{missing("b")}, "pgaudit,a"},
		{"two typos", "", "b,pgaudit,c", []string{missing("b"), missing("c")}, "pgaudit"},
		{"a path", "", `"$libdir/b",c`, []string{`could not load library "/lib/b.so": undefined symbol`}, "c"},
		{"a part of a word", "", "age", []string{"could not map a huge page"}, "age"},
		{"a parameter of the library", "", "pgaudit", []string{`invalid value for "pgaudit.log"`}, "pgaudit"},
		{"a library that was loaded", "pgaudit", "$libdir/pgaudit", []string{missing("pgaudit")}, "$libdir/pgaudit"},
	}
	for _, tt := range tests {
		desired := params{preloadedLibraries: tt.desired, "shared_buffers": "1TB"}
		db := dbWith(desired)
		good := LastGood{}.AfterStart(db, params{preloadedLibraries: tt.loaded, "shared_buffers": "16384"})
		got := desired
		for _, message := range tt.messages {
			good = good.AfterFailedStart(db, Config{Parameters: got}, message)
			got = maps.Clone(desired)
			good.revert(got, db)
		}
		if got[preloadedLibraries] != tt.want {
			t.Errorf("%s: got the libraries %q, want %q", tt.name, got[preloadedLibraries], tt.want)
		}
	}
}
