//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
	clientv3 "go.etcd.io/etcd/client/v3"

	"stolon/internal/daemon"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// testBase is the prefix of the keys of a harness.Cluster.
const testBase = "stolon/cluster/test/"

// credentials are the clients' configurations for a store, by user.
type credentials map[string]daemon.StoreConfig

func (c credentials) flags(user string) []string {
	conf := c[user]
	if conf.TokenFile != "" {
		return []string{"--store-token-file=" + conf.TokenFile}
	}
	return []string{"--store-username=" + conf.Username, "--store-password-file=" + conf.Password.File}
}

func (c credentials) open(t *testing.T, server *servers.Store, user string) kv.Backend {
	t.Helper()
	conf := c[user]
	conf.Backend = server.Backend
	conf.Endpoints = server.Endpoint
	conf.Timeout = waitTimeout
	b, err := daemon.OpenBackend(conf)
	if err != nil {
		t.Fatal(err)
	}
	return closing(t, b)
}

// etcdWithDocumentedRoles starts an etcd whose users have the permissions that examples/etcd/roles grants.
func etcdWithDocumentedRoles(t *testing.T) (*servers.Store, credentials) {
	t.Helper()
	server := servers.StartEtcd(t)
	enableAuth(t, server.Endpoint, "unused/")
	root := asRoot(t, server.Endpoint)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	users := credentials{}
	row := regexp.MustCompile(`(?m)^(stolon\S*) (read|write|readwrite)(?: (\S+))?$`)
	for _, m := range row.FindAllStringSubmatch(repositoryFile(t, "examples/etcd/roles"), -1) {
		user, prefix := m[1], testBase+m[3]
		if _, ok := users[user]; !ok {
			password := "password of " + user
			must(root.UserAdd(ctx, user, password))
			must(root.RoleAdd(ctx, user))
			must(root.UserGrantRole(ctx, user, user))
			users[user] = daemon.StoreConfig{Username: user, Password: kv.Password{File: secretFile(t, password)}}
		}
		permission, err := clientv3.StrToPermissionType(m[2])
		must(permission, err)
		must(root.RoleGrantPermission(ctx, user, prefix, clientv3.GetPrefixRangeEnd(prefix), permission))
	}
	return server, users
}

// consulWithDocumentedPolicies starts a Consul whose tokens have the policies in examples/consul.
func consulWithDocumentedPolicies(t *testing.T) (*servers.Store, credentials) {
	t.Helper()
	const root = "c9a1d2ab-1111-4222-8333-444455556666"
	server := servers.StartConsul(t, map[string]any{
		"session_ttl_min": "5s",
		"acl": map[string]any{
			"enabled": true, "default_policy": "deny", "tokens": map[string]any{"master": root, "agent": root},
		},
	})
	client := rawConsul(t, server, root)
	harness.Await(t, waitTimeout, "Consul accepts its management token", func() (string, bool) {
		_, err := client.KV().Put(&api.KVPair{Key: "x", Value: []byte("v")}, nil)
		return fmt.Sprint(err), err == nil
	})

	users := credentials{}
	for _, user := range []string{"stolon-proxy", "stolon-keeper", "stolon-sentinel", "stolonctl", "stolon-monitor"} {
		rules := strings.ReplaceAll(repositoryFile(t, "examples/consul/"+user+".hcl"), "stolon/cluster/main/", testBase)
		policy, _, err := client.ACL().PolicyCreate(&api.ACLPolicy{Name: user, Rules: rules}, nil)
		if err != nil {
			t.Fatal(err)
		}
		token, _, err := client.ACL().TokenCreate(&api.ACLToken{Policies: []*api.ACLTokenPolicyLink{{ID: policy.ID}}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		users[user] = daemon.StoreConfig{TokenFile: secretFile(t, token.SecretID)}
	}
	return server, users
}

// The permissions in examples/ suffice for each kind of change of master, and keep each program
// from writing what another one is trusted for. A program that starts to use another key fails here
// until they list it.
func TestDocumentedStorePermissions(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) (*servers.Store, credentials){
		"etcd":   etcdWithDocumentedRoles,
		"consul": consulWithDocumentedPolicies,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, users := start(t)
			if len(users) != 5 {
				t.Fatalf("the examples have permissions for %d users, want 5", len(users))
			}
			wantPermissionsSuffice(t, server, users)
			wantAbsenceConflicts(t, server, users)
			wantWritesDenied(t, server, users)
		})
	}
}

func wantPermissionsSuffice(t *testing.T, server *servers.Store, users credentials) {
	c := harness.Start(t, harness.Options{
		Sentinels: 2,
		Spec:      harness.FastSpec(harness.Spec{"synchronousReplication": true}),
		TLS:       &harness.TLS{Server: server},
		Flags:     append(users.flags("stolon-sentinel"), "--store-timeout=2s"),
		NoWait:    true,
		BeforeStart: func(c *harness.Cluster) {
			c.Store = store.NewClient(users.open(t, server, "stolonctl"), "stolon/cluster", c.Name)
		},
	})
	ctl := func(args ...string) {
		t.Helper()
		c.Ctl(append(args, users.flags("stolonctl")...)...)
	}
	for range 3 {
		k := c.AddKeeper()
		k.Flags = append(k.Flags, append(users.flags("stolon-keeper"), "--switchover-on-stop=true")...)
		k.Start()
	}
	proxy := c.AddProxy()
	proxy.Flags = users.flags("stolon-proxy")
	proxy.Start()
	c.AwaitHealthy(4*waitTimeout, 3)
	writer := harness.StartWriter(proxy.SQL())

	for _, change := range []func(master *harness.Keeper){
		func(*harness.Keeper) { ctl("switchover", "--yes") },
		func(master *harness.Keeper) { master.Stop() },
		func(master *harness.Keeper) {
			c.Leader().Kill()
			master.KillBoth()
		},
	} {
		c.AwaitSynchronous(2 * waitTimeout)
		writer.AwaitRows(t, waitTimeout, 20)
		master, _ := c.Roles()
		change(master)
		c.AwaitRoute(waitTimeout, c.AwaitNewMaster(2*waitTimeout, master))
		if !master.Running() {
			master.Start()
		}
		c.AwaitHealthy(4*waitTimeout, 3)
	}
	writer.AwaitRows(t, waitTimeout, 20)
	writer.WantAll(t, proxy.SQL())

	ctl("update", "--patch", `{"pgParameters": {"work_mem": "5MB"}}`)
	ctl("reload", "--all")
	ctl("pause")
	ctl("resume")
	ctl("history")
	ctl("status")
	for _, command := range []string{"status", "history"} {
		c.Ctl(append(users.flags("stolon-monitor"), command)...)
	}
	proxy.Stop()

	// Some writes only speed a failover up or explain it, and a process continues without them.
	processes := []*harness.Process{proxy.Process, c.Sentinels[0].Process, c.Sentinels[1].Process}
	for _, k := range c.Keepers {
		processes = append(processes, k.Process)
	}
	for _, p := range processes {
		for line := range strings.Lines(p.Log()) {
			if isDenial(line) {
				t.Errorf("%s lacks a permission: %s", p.Name, line)
				break
			}
		}
	}
	for _, prefix := range []string{"ext/withdrawn/", "ext/timelines/"} {
		if snap, err := c.Store.Raw().List(t.Context(), testBase+prefix); err != nil || len(snap.Pairs) == 0 {
			t.Errorf("no key %s was written: %v", prefix, err)
		}
	}
}

// wantAbsenceConflicts sends the write of a restarted keeper that has not read the cluster data yet.
func wantAbsenceConflicts(t *testing.T, server *servers.Store, users credentials) {
	_, err := users.open(t, server, "stolon-keeper").Commit(t.Context(),
		[]kv.Condition{{Key: testBase + "clusterdata"}},
		[]kv.Op{{Key: testBase + "keepers/info/other", Value: []byte("{}")}})
	if !errors.Is(err, store.ErrConflict) {
		t.Errorf("a write on condition that the cluster data is absent: error %v, want %v", err, store.ErrConflict)
	}
}

// isDenial reports whether text has the error of etcd or Consul for a missing permission.
func isDenial(text string) bool {
	return strings.Contains(text, "etcdserver: permission denied") || strings.Contains(text, "--store-token-file")
}

func wantWritesDenied(t *testing.T, server *servers.Store, users credentials) {
	decisions := []string{
		"clusterdata", "ext/spec", "ext/init", "ext/state", "ext/requests/pause", "ext/requests/authorization",
		"sentinel-leader/0",
	}
	for user, keys := range map[string][]string{
		"stolon-proxy":    append([]string{"keepers/info/keeper0", "ext/requests/switchover"}, decisions...),
		"stolon-keeper":   append([]string{"proxies/info/p", "ext/withdrawn/p", "ext/switchover/state"}, decisions...),
		"stolon-sentinel": {"keepers/info/keeper0", "proxies/info/p"},
		"stolon-monitor":  append([]string{"keepers/info/keeper0", "proxies/info/p"}, decisions...),
		"stolonctl":       {"keepers/info/keeper0", "proxies/info/p", "sentinel-leader/0"},
	} {
		b := users.open(t, server, user)
		paths := []string{"stolon/cluster/other/clusterdata"}
		for _, key := range keys {
			paths = append(paths, testBase+key)
		}
		for _, path := range paths {
			for _, op := range []kv.Op{{Key: path, Value: []byte("{}")}, {Key: path, Delete: true}} {
				if _, err := b.Commit(t.Context(), nil, []kv.Op{op}); err == nil || !isDenial(err.Error()) {
					t.Errorf("%s writes %s (delete: %t): error %v, want a denial", user, path, op.Delete, err)
				}
			}
		}
	}
}
