package conf

import "testing"

func TestSplitPassword(t *testing.T) {
	const pairs, query = " password='' passfile=stolon-upstream.pgpass", "password=&passfile=stolon-upstream.pgpass"
	tests := []struct{ conninfo, want, password string }{
		{"", "", ""},
		{"host=a  passfile=/p", "host=a  passfile=/p", ""},
		{"host=a nonsense", "host=a nonsense", ""},
		{"host=a password=secret user=b", "host=a user=b" + pairs, "secret"},
		{`password = 'se\'c: \\ret'host='a b'`, "host='a b'" + pairs, `se'c\: \\ret`},
		{`host=a password=se\ cr'et`, "host=a" + pairs, "se cr'et"},
		{"password=old password=secret\nhost=", "host=''" + pairs, "secret"},
		{"options='-c password=x'", "options='-c password=x'", ""},
		{"host=a password=se cret", malformedConninfo, ""},
		{"host=a password='secret", malformedConninfo, ""},
		{"host= password=secret", malformedConninfo, ""},
		{"password='sec\nret'", malformedConninfo, ""},
		{"postgresql://b@a:5432/db?sslmode=require", "postgresql://b@a:5432/db?sslmode=require", ""},
		{"postgresql://a:5432/d@b", "postgresql://a:5432/d@b", ""},
		{"postgresql://b:s%40c+t@a:1,[::1]:2/db", "postgresql://b@a:1,[::1]:2/db?" + query, "s@c+t"},
		{"postgres://a?password=secret&user=b", "postgres://a?user=b&" + query, "secret"},
		{"postgres://b:se@cret@a", malformedConninfo, ""},
		{"postgres://b:se/cret@a", malformedConninfo, ""},
		{"postgres://b:se%cret@a", malformedConninfo, ""},
		{" postgres://b:secret@a", malformedConninfo, ""},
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
