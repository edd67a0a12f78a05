package kubernetes

import "testing"

// Other versions could not read the values of a changed dictionary.
func TestDictionaryIsUnchanged(t *testing.T) {
	if got, want := digestOf([]byte(dictionary)), "674cb411f24e399c1f1cd299"; got != want {
		t.Errorf("digest of dictionary.txt = %s, want %s", got, want)
	}
}
