package pgwire

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/impostor"
)

func connectorFor(text string) (Connector, error) {
	settings, err := Resolve(text)
	if err != nil {
		return Connector{}, err
	}
	c, err := NewConnector(settings)
	c.Dial = new(net.Dialer).DialContext
	return c, err
}

func TestVariablesOfLibpqAreHonoredOrNamed(t *testing.T) {
	for assignment, wantErr := range map[string]string{ // "" connects
		"PGREQUIREAUTH=none":               "",
		"PGREQUIREAUTH=scram-sha-256":      ErrAuthMethod.Error(),
		"PGREQUIRESSL=1":                   "SSL is not enabled",
		"PGGSSENCMODE=disable":             "",
		"PGCHANNELBINDING=prefer":          "",
		"PGSSLCRL=/crl":                    "",
		"PGREQUIREPEER=postgres":           "",
		"PGCLIENTENCODING=LATIN1":          "",
		"PGDATESTYLE=ISO":                  "",
		"PGGSSENCMODE=require":             "PGGSSENCMODE",
		"PGCHANNELBINDING=require":         "PGCHANNELBINDING",
		"PGSSLCERTMODE=require":            "PGSSLCERTMODE",
		"PGSSLCRLDIR=/crl":                 "PGSSLCRLDIR",
		"PGSSLMODE=verify":                 "PGSSLMODE",
		"PGSSLMINPROTOCOLVERSION=TLSv1.99": "PGSSLMINPROTOCOLVERSION",
	} {
		t.Run(assignment, func(t *testing.T) {
			name, value, _ := strings.Cut(assignment, "=")
			t.Setenv(name, value)
			server := impostor.Listen(t, "tcp", "127.0.0.1:0", impostor.NoAuthentication(), nil)

			c, err := connectorFor("postgresql://u@" + server.Addr().String())
			if err == nil {
				conn, connectErr := c.Connect(t.Context())
				if err = connectErr; err == nil {
					_ = conn.Close()
				}
			}

			if (err == nil) != (wantErr == "") || !strings.Contains(fmt.Sprint(err), wantErr) {
				t.Errorf("got error %v, want %q", err, wantErr)
			}
		})
	}
}

func TestStringOverridesServiceWhichOverridesEnvironment(t *testing.T) {
	file := filepath.Join(t.TempDir(), "services")
	if err := os.WriteFile(file, []byte("[s]\nuser=service\ndbname=service\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PGSERVICEFILE", file)
	for _, name := range []string{"PGUSER", "PGDATABASE", "PGPASSWORD", "PGAPPNAME", "PGCHANNELBINDING"} {
		t.Setenv(name, "environment")
	}

	c, err := connectorFor("service=s user=string password='' channel_binding=disable host=a,b port=1")

	got := fmt.Sprintf("%s %s %s %q %s", c.Config.User, c.Config.Database, c.Config.ApplicationName, c.Config.Password,
		fmt.Sprint(c.Config.Multi))
	if want := `string service environment "" [{b invalid IP 1}]`; err != nil || got != want {
		t.Errorf("got %s and error %v, want %s", got, err, want)
	}
}

func TestInvalidSettingIsNamedWithoutAPassword(t *testing.T) {
	for text, want := range map[string]string{
		"sslmod=verify-full":                 `"sslmod" is unknown`,
		"password=s3 cret=x":                 "unknown keyword",
		"sslpassword=s3cret":                 "don't support sslpassword",
		"host=/run requirepeer=postgres":     "PGREQUIREPEER",
		"host=a,b port=1,2,3":                "differ in length",
		"hostaddr=a":                         "PGHOSTADDR",
		"connect_timeout=1s":                 "PGCONNECT_TIMEOUT",
		"sslrootcert=system sslmode=require": "verify-full",
	} {
		_, err := connectorFor(text)
		if message := fmt.Sprint(err); !strings.Contains(message, want) || strings.Contains(message, "cret") {
			t.Errorf("%s: got error %v, want %q and no part of the password", text, err, want)
		}
	}
}
