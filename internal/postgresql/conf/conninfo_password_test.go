package conf

import "testing"

func TestSplitPassword(t *testing.T) {
	const file = " passfile=stolon-upstream.pgpass"
	tests := []struct{ conninfo, want, password string }{
		{"", "", ""},
		{"host=a  passfile=/p", "host=a  passfile=/p", ""},
		{"host=a nonsense", "host=a nonsense", ""},
		{"host=a password=secret user=b", "host=a" + file + " user=b", "secret"},
		{`password = 'se\'c: \\ret'host='a b'`, `host=a\ b` + file, `se'c\: \\ret`},
		{"options='-c password=x'", "options='-c password=x'", ""},
		{"host=a password=se cret", malformedConninfo, ""},
		{"password='sec\nret'", malformedConninfo, ""},
		{"postgresql://b@a:5432/db?sslmode=require", "postgresql://b@a:5432/db?sslmode=require", ""},
		{"postgresql://:s%40c+t@a:1,[::1]:2/db", "dbname=db host=a,::1" + file + " port=1,2", "s@c+t"},
		{"postgres://b:se@cret@a", malformedConninfo, ""},
		{"host=a sslpassword=secret", "host=a", ""},
		{"postgres://a?password=secret&sslpassword=other&oauth_client_secret=third", "host=a" + file, "secret"},
	}
	for _, tt := range tests {
		var wantFile string
		if tt.password != "" {
			wantFile = "*:*:*:*:" + tt.password + "\n"
		}
		if got, file := SplitPassword(tt.conninfo); got != tt.want || file != wantFile {
			t.Errorf("%q: got %q and %q, want %q and %q", tt.conninfo, got, file, tt.want, wantFile)
		}
	}
}

func TestPasswordOfTheEnvironmentIsOverriddenOnlyIfThereMayBeOne(t *testing.T) {
	for variable, want := range map[string]string{
		"PGUSER": "host=a", "PGPASSFILE": "host=a", "PGPASSWORD": "host=a password=''", "PGSERVICE": "host=a password=''",
	} {
		if got := (Libpq{Variables: []string{variable}}).preferPassfile("host=a"); got != want {
			t.Errorf("with %s: got %q, want %q", variable, got, want)
		}
	}
}
