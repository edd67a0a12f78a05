package sentinel

import (
	"os"
	"slices"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

// Docker kills a container 10 s after SIGTERM by default, when a leader may still be completing a switchover.
func TestDockerExamplesWaitForTheShutdown(t *testing.T) {
	for _, path := range []string{"../../examples/docker-compose/compose.yaml", "../../examples/swarm/stack.yaml"} {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var file struct {
			Services map[string]struct {
				Command         []string
				StopGracePeriod time.Duration `yaml:"stop_grace_period"`
			}
		}
		if err := yaml.Unmarshal(text, &file); err != nil {
			t.Fatalf("%s: %v", path, err)
		}

		sentinels := 0
		for name, service := range file.Services {
			if !slices.Contains(service.Command, "stolon-sentinel") {
				continue
			}
			sentinels++
			if got := service.StopGracePeriod; got <= maxStopDelay {
				t.Errorf("%s: %s has the stop_grace_period %s, want more than %s", path, name, got, maxStopDelay)
			}
		}
		if sentinels == 0 {
			t.Errorf("%s has no sentinel", path)
		}
	}
}
