package archtest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// The table of permissions in doc/store.md is what tests/integration runs a cluster with.
// The script for etcd and the policies for Consul must grant exactly that.
func TestStorePermissionsAgree(t *testing.T) {
	page, err := os.ReadFile("../../doc/store.md")
	if err != nil {
		t.Fatal(err)
	}
	script, err := os.ReadFile("../../examples/etcd/roles")
	if err != nil {
		t.Fatal(err)
	}

	row := regexp.MustCompile("(?m)^\\| `(stolon.*?)` \\| (read|write) \\| (?:all|`(.*?)`) \\|")
	grants := ""
	policies := map[string]string{}
	for _, m := range row.FindAllStringSubmatch(string(page), -1) {
		user, permission, prefix := m[1], m[2], m[3]
		grants += strings.TrimSpace(user+" "+permission+" "+prefix) + "\n"
		policies[user] += fmt.Sprintf("key_prefix %q { policy = %q }\n", "stolon/cluster/main/"+prefix, permission)
	}

	if !strings.Contains(string(script), "<<END\n"+grants+"END\n") {
		t.Errorf("examples/etcd/roles differs from the table in doc/store.md, want the grants\n%s", grants)
	}
	for user, rules := range policies {
		if !strings.Contains(string(page), "# "+user+"\n"+rules+"session_prefix") {
			t.Errorf("the Consul policy of %s differs from the table in doc/store.md, want\n%s", user, rules)
		}
	}
}
