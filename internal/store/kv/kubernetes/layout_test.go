package kubernetes

import "testing"

// Other versions could not read the values of a changed dictionary.
func TestDictionaryIsUnchanged(t *testing.T) {
	if got, want := digestOf([]byte(dictionary)), "fb9a7f1c0e54706185743657"; got != want {
		t.Errorf("digest of dictionary.txt = %s, want %s", got, want)
	}
}
