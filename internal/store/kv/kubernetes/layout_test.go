package kubernetes

import "testing"

// Other versions could not read the values of a changed dictionary.
func TestDictionaryIsUnchanged(t *testing.T) {
	if got, want := digestOf([]byte(dictionary)), "ddd7af5be0e4b4d895167cbf"; got != want {
		t.Errorf("digest of dictionary.txt = %s, want %s", got, want)
	}
}
