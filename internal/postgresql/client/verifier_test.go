package client

import (
	"encoding/base64"
	"testing"
)

func TestVerifiersAreWhatPostgreSQLStores(t *testing.T) {
	// The password, salt and keys of the example in RFC 7677.
	salt, err := base64.StdEncoding.DecodeString("W22ZaJ0SNY7soEsUEjb6gQ==")
	if err != nil {
		t.Fatal(err)
	}
	got, err := scramVerifier("pencil", salt)
	want := "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$" +
		"WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
	if err != nil || got != want {
		t.Errorf("scramVerifier = %s, %v, want %s", got, err, want)
	}
	if got, want := md5Verifier("joe", "secret"), "md5c59ec932d911ffdf487595b5a2adf973"; got != want {
		t.Errorf("md5Verifier = %s, want %s", got, want)
	}
}

// Different keyboards may produce different Unicode forms of a password.
func TestUnicodeFormsOfAPasswordHaveOneVerifier(t *testing.T) {
	salt := make([]byte, scramSaltLength)
	composed, _ := scramVerifier("geh\u00e4use", salt)
	decomposed, _ := scramVerifier("geha\u0308use", salt)
	if composed != decomposed {
		t.Errorf("%s and %s", composed, decomposed)
	}
	if invalid, err := scramVerifier("\xff\xfe", salt); err != nil || invalid == composed {
		t.Errorf("not UTF-8: %s, %v", invalid, err)
	}
}
