package conf

import (
	"testing"

	"stolon/internal/postgresql"
)

const optionalTLS = "sslcert=/dev/null/none sslmode=prefer sslrootcert=/dev/null/none"

func TestPrimaryConninfoRequiresTheConfiguredMethod(t *testing.T) {
	modern := Libpq{HasRequireAuth: true}
	for _, tt := range []struct {
		primary Upstream
		want    string
	}{
		{Upstream{Method: "scram-sha-256"}, optionalTLS},
		{Upstream{Method: "scram-sha-256", TLS: postgresql.TLS{Mode: "require"}},
			"channel_binding=require sslmode=require"},
		{Upstream{Method: "scram-sha-256", Libpq: modern},
			"require_auth=scram-sha-256 " + optionalTLS},
		{
			Upstream{Method: "md5", TLS: postgresql.TLS{Mode: "require"}, Libpq: modern},
			"require_auth=md5,scram-sha-256 sslmode=require",
		},
		{
			Upstream{Passfile: "/p", Libpq: Libpq{Variables: []string{"PGPASSFILE", "PGPASSWORD", "PGUSER"}}},
			"passfile=/p password='' " + optionalTLS,
		},
		{
			Upstream{Passfile: "/p", Libpq: Libpq{Variables: []string{"PGSERVICE"}}},
			"channel_binding=prefer gssencmode=prefer hostaddr='' options='' passfile=/p password='' " +
				optionalTLS + " target_session_attrs=any",
		},
	} {
		if got := tt.primary.Conninfo(); got != tt.want {
			t.Errorf("%+v: got %q, want %q", tt.primary, got, tt.want)
		}
	}
}

func TestLookupReadsWhatFileWrites(t *testing.T) {
	const want = `/it's\n,/a b`
	text := File(Config{Parameters: map[string]string{"port": "1", SocketDirs: want}})
	if got, ok := Lookup(text, SocketDirs); !ok || got != want {
		t.Errorf("got %q, %t, want %q", got, ok, want)
	}
}
