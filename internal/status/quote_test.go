package status

import "testing"

func TestPrintableSQLEscapesOnlyIdentifiersThatNeedIt(t *testing.T) {
	statement := "alter role \"a\\\"\"\n\x1b\" in database \"b\\ é\" reset synchronous_commit"
	want := `alter role U&"a\+00005C""\+00000A\+00001B" in database "b\ é" reset synchronous_commit`
	if got := printableSQL(statement); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
