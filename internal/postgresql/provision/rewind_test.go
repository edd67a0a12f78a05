package provision

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestCheckDatabaseFiles(t *testing.T) {
	for files, wantErr := range map[string]bool{
		"base/5/PG_VERSION base/pgsql_tmp/1":           false,
		"base/5/PG_VERSION pg_tblspc/9/PG_15_1/5/1259": false,
		"base/5/1259 pg_tblspc/9/PG_15_1/5/PG_VERSION": false,
		"base/5/PG_VERSION base/6/1259":                true,
		"base/5/PG_VERSION pg_tblspc/9/PG_15_1/6/1259": true,
		"base/5/PG_VERSION pg_tblspc/9/PG_14_1/6/1259": false, // left by a major upgrade
		"base/5/1259 pg_tblspc/9/PG_14_1/5/PG_VERSION": true,
	} {
		dataDir := fstest.MapFS{}
		for name := range strings.FieldsSeq(files) {
			dataDir[name] = &fstest.MapFile{}
		}
		if err := checkDatabaseFiles(dataDir, 15); (err != nil) != wantErr {
			t.Errorf("with %s: %v, want an error: %t", files, err, wantErr)
		}
	}
}
