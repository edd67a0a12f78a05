package harness

import (
	"os"
	"regexp"
	"testing"
)

// applicationsVariable is the environment variable with the text of doc/getting-started/applications.md.
const applicationsVariable = "STOLON_TEST_APPLICATIONS_PAGE"

// LoadApplicationsPage reads doc/getting-started/applications.md for a package directly below tests. Call it before
// RunIsolated, because the tests may run as a user who can't read the repository.
func LoadApplicationsPage() {
	if text, err := os.ReadFile("../../doc/getting-started/applications.md"); err == nil {
		os.Setenv(applicationsVariable, string(text))
	}
}

// ApplicationsPage returns the text that LoadApplicationsPage has read.
func ApplicationsPage() string { return os.Getenv(applicationsVariable) }

// DocumentedSettings returns the parameters of the URL in ApplicationsPage that has this scheme. It omits those for
// TLS, which name a file of the reader.
func DocumentedSettings(t testing.TB, scheme string) string {
	t.Helper()
	url := regexp.MustCompile(`(?m)^(?:jdbcUrl=)?` + scheme + `://\S+\?sslmode=verify-full&sslrootcert=[^&]+&(\S+)$`)
	match := url.FindStringSubmatch(ApplicationsPage())
	if match == nil {
		t.Fatalf("doc/getting-started/applications.md has no URL with TLS that starts with %s://", scheme)
	}
	return match[1]
}
