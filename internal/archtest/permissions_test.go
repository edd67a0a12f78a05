package archtest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// The table of permissions in doc/internals/store.md is what tests/integration runs a cluster with.
// The script for etcd and the policies for Consul must grant exactly that.
func TestStorePermissionsAgree(t *testing.T) {
	page, script := readFile(t, "doc/internals/store.md"), readFile(t, "examples/etcd/roles")

	row := regexp.MustCompile("(?m)^\\| `(stolon.*?)` \\| (read|write|readwrite) \\| (?:all|`(.*?)`) \\|")
	grants := ""
	policies := map[string]string{}
	for _, m := range row.FindAllStringSubmatch(page, -1) {
		user, permission := m[1], m[2]
		prefix := m[3]
		grants += strings.TrimSpace(user+" "+permission+" "+prefix) + "\n"
		policy := strings.Replace(permission, "readwrite", "write", 1) // in Consul, write includes read
		policies[user] += fmt.Sprintf("key_prefix %q { policy = %q }\n", "stolon/cluster/main/"+prefix, policy)
	}

	if !strings.Contains(script, "<<END\n"+grants+"END\n") {
		t.Errorf("examples/etcd/roles differs from the table in doc/internals/store.md, want the grants\n%s", grants)
	}
	for user, rules := range policies {
		if !strings.Contains(page, "# "+user+"\n"+rules+"session_prefix") {
			t.Errorf("the Consul policy of %s differs from the table in doc/internals/store.md, want\n%s", user, rules)
		}
	}
}
