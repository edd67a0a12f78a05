package status

import (
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestYAMLPreservesAnyString(t *testing.T) {
	for _, want := range []string{"no", "17.20", "a: b\n- c", "<\x1b\x7f\u0085\ufeff>", "ü🐘"} {
		text, err := YAML(Status{Summary: want})
		if err != nil {
			t.Fatalf("%q: %v", want, err)
		}

		var got map[string]any
		if err := yaml.Unmarshal([]byte(text), &got); err != nil || got["summary"] != want {
			t.Errorf("summary = %q, %v, want %q", got["summary"], err, want)
		}
	}
}
