package conf

import (
	"maps"
	"strings"
	"testing"
)

func TestBackupsOmitTheParametersOfTheInstance(t *testing.T) {
	own := map[string]string{
		"listen_addresses": "10.0.0.1", "unix_socket_directories": "/private", "synchronous_standby_names": "stolon_a",
		"SSL": "on", "ssl_cert_file": "/etc/a.crt", "Archive_Command": "it's\n#instance: two lines", "archive_mode": "on",
	}
	c := Config{Parameters: map[string]string{"port": "5433", "work_mem": "1MB"}}
	maps.Copy(c.Parameters, own)

	mainFile := MainFile(c)
	inEffect, _, _ := strings.Cut(mainFile, "\n#")
	if want := "port = '5433'\nunix_socket_directories = '/tmp'\nwork_mem = '1MB'\n"; inEffect != want {
		t.Errorf("a backup has %q, want %q", inEffect, want)
	}
	if got := Parse(InstanceFile(mainFile)); !maps.Equal(got, own) {
		t.Errorf("the instance's file has %q, want %q", got, own)
	}
	if got := Parse(mainFile); !maps.Equal(got, c.Parameters) {
		t.Errorf("the keeper reads %q, want %q", got, c.Parameters)
	}
}

func TestRecoverySettingsOverrideThoseOfTheInstance(t *testing.T) {
	c := Config{Parameters: map[string]string{TargetTimeline: "2"}, Recovery: &Recovery{TargetTimeline: "latest"}}
	if mainFile := MainFile(c); InstanceFile(mainFile) != "" || Parse(mainFile)[TargetTimeline] != "latest" {
		t.Errorf("got %q", mainFile)
	}
}

// Users' backups have this text.
func TestInstanceFileOfAStoredBackup(t *testing.T) {
	const stored = "port = '5432'\n#ssl = 'off'\ninclude_dir 'pg_serial'\n#instance: ssl = 'on'\n"
	if got, want := InstanceFile(stored), "ssl = 'on'\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
