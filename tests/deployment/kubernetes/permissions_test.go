//go:build integration

package kubernetes

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/kubecluster"
)

// permissions has requests, and the components that may make them. All other components must be refused.
var permissions = []struct{ method, group, path, allowed string }{
	{"GET", core, "configmaps/stolon-cluster-stolon", "keeper sentinel proxy setup"},
	{"PATCH", core, "configmaps/stolon-cluster-stolon", "keeper sentinel proxy setup"},
	{"DELETE", core, "configmaps/stolon-cluster-stolon", ""},
	{"PATCH", core, "configmaps/stolon-cluster-spec", "setup"},
	{"PATCH", core, "configmaps/stolon-scripts", ""},
	{"PUT", core, "configmaps/stolon-scripts", ""},
	{"DELETE", core, "configmaps/stolon-scripts", ""},
	{"GET", core, "configmaps/application", ""},
	{"GET", core, "configmaps", ""},
	{"POST", core, "configmaps", "sentinel"},
	{"POST", core, "events", "sentinel"},

	{"GET", core, "pods/stolon-keeper-0", "keeper"},
	{"PATCH", core, "pods/stolon-keeper-0", "keeper"},
	{"PATCH", core, "pods/stolon-keeper-2", "keeper"},
	{"PATCH", core, "pods/stolon-keeper-3", ""},
	{"GET", core, "pods/application", ""},
	{"PATCH", core, "pods/application", ""},
	{"GET", core, "pods", ""},
	{"POST", core, "pods", ""},
	{"DELETE", core, "pods/stolon-keeper-0", ""},
	{"GET", core, "pods/stolon-keeper-0/exec", ""},
	{"POST", core, "pods/stolon-keeper-0/exec", ""},
	{"POST", core, "pods/stolon-keeper-0/attach", ""},
	{"GET", core, "pods/stolon-keeper-0/log", ""},
	{"PATCH", core, "pods/stolon-keeper-0/ephemeralcontainers", ""},
	{"PATCH", core, "pods/stolon-keeper-0/status", ""},

	{"POST", core, "secrets", "passwords"},
	{"GET", core, "secrets", ""},
	{"GET", core, "secrets/stolon-passwords", ""},
	{"PATCH", core, "secrets/stolon-passwords", ""},
	{"POST", core, "serviceaccounts/stolon-keeper/token", ""},
	{"PATCH", core, "services/stolon-proxy", ""},
	{"DELETE", core, "persistentvolumeclaims/data-stolon-keeper-0", ""},

	{"GET", "apis/apps/v1", "statefulsets/stolon-keeper", "setup"},
	{"PATCH", "apis/apps/v1", "statefulsets/stolon-keeper", ""},
	{"PATCH", "apis/apps/v1", "deployments/stolon-proxy", ""},
	{"POST", "apis/batch/v1", "jobs", ""},
	{"PATCH", "apis/batch/v1", "jobs/application", ""},
	{"PATCH", "apis/batch/v1", "cronjobs/stolon-backup-full", ""},
	{"POST", "apis/rbac.authorization.k8s.io/v1", "rolebindings", ""},
}

const core = "api/v1"

// testPermissions makes requests as the ServiceAccount of each workload. The other tests show that these permissions
// suffice.
func testPermissions(t *testing.T, c *kubecluster.Cluster) {
	// The API server authorizes a request before it looks for the object, so no pod has to run.
	d := c.NewDatabase(t, "permissions", "restricted")
	d.Kubectl("create", "quota", "no-pods", "--hard=pods=0")
	// Helm would delete the objects of its hooks.
	applyTemplate(t, d, "--set", "backup.enabled=true,backup.existingClaim=backups,serviceAccount.annotations.iam=role")
	accounts := serviceAccounts(t, d)

	const withIdentity = "--output=jsonpath={.items[?(@.metadata.annotations.iam)].metadata.name}"
	if got := d.Kubectl("get", "serviceaccounts", withIdentity); got != accounts["keeper"] {
		t.Errorf("the ServiceAccounts with the cloud identity are %q, want only that of the keepers", got)
	}

	harness.Await(t, timeout, "each component has its permissions and no others", func() (string, bool) {
		var wrong []string
		for _, p := range permissions {
			for component, account := range accounts {
				user := "system:serviceaccount:" + d.Namespace + ":" + account
				got := c.Authorizes(t, user, p.method, "/"+p.group+"/namespaces/"+d.Namespace+"/"+p.path)
				if want := slices.Contains(strings.Fields(p.allowed), component); got != want {
					wrong = append(wrong,
						fmt.Sprintf("%s may %s %s: %t, want %t", component, p.method, p.path, got, want))
				}
			}
		}
		return strings.Join(wrong, "\n"), len(wrong) == 0
	})
}

// serviceAccounts returns the name of the ServiceAccount with which the pods of each component run.
func serviceAccounts(t *testing.T, d *kubecluster.Database) map[string]string {
	t.Helper()
	const template = `{{range .items}}{{with or .spec.jobTemplate .}}{{with .spec.template -}}
		{{index .metadata.labels "app.kubernetes.io/component"}}={{.spec.serviceAccountName}} {{end}}{{end}}{{end}}`
	pairs := d.Kubectl("get", "statefulsets,deployments,jobs,cronjobs", "--output=go-template="+template)

	accounts := map[string]string{}
	for pair := range strings.FieldsSeq(pairs) {
		component, account, _ := strings.Cut(pair, "=")
		accounts[component] = account
	}
	for _, component := range []string{"keeper", "sentinel", "proxy", "setup", "passwords", "backup"} {
		if got, want := accounts[component], "stolon-"+component; got != want {
			t.Fatalf("the ServiceAccount of the %s is %q, want %q", component, got, want)
		}
	}
	return accounts
}
