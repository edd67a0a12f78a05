package log

import (
	"strings"
	"testing"
)

func TestRedactJSON(t *testing.T) {
	var r Redactor
	for _, tt := range []struct{ value, want string }{
		{
			`{"pgParameters":{"archive_command":"put --key hunter2","work_mem":"4MB","my.thing":"hunter2",` +
				`"archive_mode":"on"}}`,
			`{"pgParameters":{"archive_command":"***","archive_mode":"on","my.thing":"***","work_mem":"4MB"}}`,
		},
		{
			`{"pgHBA":["host all all ::/0 ldap ldapserver=x ldapbindpasswd=\"hunter2 x\"","local all all trust"]}`,
			`{"pgHBA":["host all all ::/0 ldap ldapserver=*** ldapbindpasswd=***","local all all trust"]}`,
		},
		{
			`{"primaryConninfo":"host=a password=hunter2","restoreCommand":""}`,
			`{"primaryConninfo":"***","restoreCommand":""}`,
		},
		{
			`{"why":["see http://me:hunter2@host/x, PGPASSWORD=hunter2 or secret: 'hunter2'"]}`,
			`{"why":["see http://me:***@host/x, PGPASSWORD=*** or secret: ***"]}`,
		},
		{
			`{"problems":[{"command":"stolonctl removekeeper keeper0"}]}`,
			`{"problems":[{"command":"stolonctl removekeeper keeper0"}]}`,
		},
		{
			`{"pgParameters":{"password_encryption":"scram-sha-256"}}`,
			`{"pgParameters":{"password_encryption":"scram-sha-256"}}`,
		},
		{
			`{"replacedPgParameters":{"my.key":"replaced","work_mem":"4MB"}}`,
			`{"replacedPgParameters":{"my.key":"***","work_mem":"4MB"}}`,
		},
		{
			`{"pgParameters":{"archive_command":"upload abcd","work_mem":"4MB","my.key":"trunc`,
			`"{\"pgParameters\":{\"archive_command\":\"***\",\"work_mem\":\"4MB\",\"my.key\":\"***"`,
		},
		{
			`5a1c07de`,
			`"5a1c07de"`,
		},
		{
			`{"sleepInterval":"5s","xLogPos":12345678901234}`,
			`{"sleepInterval":"5s","xLogPos":12345678901234}`,
		},
	} {
		if got := string(r.JSON([]byte(tt.value))); got != tt.want {
			t.Errorf("%s becomes\n%s, want\n%s", tt.value, got, tt.want)
		}
	}

	got := r.Text("the command put --key hunter2 failed: hunter2 is wrong")
	if strings.Contains(got, "hunter2") || !strings.Contains(got, " failed: ") {
		t.Errorf("an error that quotes a command becomes %q", got)
	}
}

// Values in log lines are encoded as JSON, some of them after Go or a shell has quoted them.
func TestRedactLogLines(t *testing.T) {
	var r Redactor
	r.JSON([]byte(`{"archive_command":"put --key hunter2\\of\\archive"}`))
	for line, want := range map[string]string{
		`{"error": "put --key hunter2\\of\\archive: denied"}`:          `{"error": "***: denied"}`,
		`{"error": "no \"hunter2\\\\of\\\\archive\" there"}`:           `{"error": "no \"***\" there"}`,
		`{"output": "+ PGPASSWORD=\"hunter2 hunter2\" get x"}`:         `{"output": "+ PGPASSWORD=*** get x"}`,
		`{"output": "{\"token\": \"hunter2 hunter2\", \"a\": \"b\"}"}`: `{"output": "{\"token\": ***, \"a\": \"b\"}"}`,
		`{"output": "+ get --secret-key hunter2 --region x"}`:          `{"output": "+ get --secret-key *** --region x"}`,
		`{"output": "> Authorization: Basic aHVudGVyMg=="}`:            `{"output": "> Authorization: Basic ***"}`,
		`{"output": "password=hunter2", "keeper": "db1"}`:              `{"output": "password=***, "keeper": "db1"}`,
	} {
		if got := r.Text(line); got != want {
			t.Errorf("%s becomes\n%s, want\n%s", line, got, want)
		}
	}
}

func TestRedactJSONRemovesSecretFromEarlierMember(t *testing.T) {
	var r Redactor
	got := r.JSON([]byte(`{"error":"put hunter2 has failed","restoreCommand":"put hunter2"}`))
	if want := `{"error":"*** has failed","restoreCommand":"***"}`; string(got) != want {
		t.Errorf("JSON() = %s, want %s", got, want)
	}
}
