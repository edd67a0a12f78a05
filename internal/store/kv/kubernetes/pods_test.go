package kubernetes

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"stolon/internal/mono"
)

// podJSON returns a pod that was created in the given hour and has published info.
func podJSON(name, component string, hour int, info string) string {
	return fmt.Sprintf(`{"metadata": {"name": %q, "creationTimestamp": "2026-01-01T%02d:00:00Z",
		"labels": {"component": "stolon-%s"}, "annotations": {"stolon-status": %q}}}`, name, hour, component, info)
}

func TestInfoOfASilentLegacyProxyExpires(t *testing.T) {
	lists := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"items": [%s]}`, <-lists)
	}))
	defer server.Close()
	api, err := newClient(&rest.Config{Host: server.URL}, "test", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	var now mono.Time
	lister := newPodLister(api, newCache("lock", func() mono.Time { return now }), "t", "")

	both := []string{"proxies/info/p", "sentinels/info/s"}
	for _, step := range []struct {
		at      time.Duration
		infoUID string
		want    []string
	}{
		{time.Second, "1", both},
		{31 * time.Second, "1", both},
		{40 * time.Second, "1", both[1:]}, // the info of a sentinel of 0.17 never changes
		{time.Hour, "1", both[1:]},
		{time.Hour + time.Second, "2", both},
	} {
		now = mono.Time(step.at)
		info := fmt.Sprintf(`{"infoUID":%q,"UID":"p","ProxyTimeout":15000000000}`, step.infoUID)
		lists <- podJSON("p", "proxy", 0, info) + "," + podJSON("s", "sentinel", 0, `{"UID":"s"}`)
		s, err := lister.refresh(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if got := slices.Sorted(maps.Keys(s.podInfos)); !slices.Equal(got, step.want) {
			t.Errorf("infos at %s = %q, want %q", step.at, got, step.want)
		}
	}
}

func TestOnlyTheNewestPodOfAKeeperCounts(t *testing.T) {
	const (
		stale  = `{"infoUID":"1","uid":"k"}`
		legacy = `{"infoUID":"2","uid":"k"}`
		ours   = `{"infoUID":"3","uid":"k","protocol":1}`
	)
	for _, test := range []struct{ name, older, newer, want string }{
		{"both of 0.17", stale, legacy, legacy},
		{"upgrade", stale, ours, ""},
		{"rollback", ours, legacy, legacy},
	} {
		var pods []object
		list := []string{podJSON("a", "keeper", 2, test.newer), podJSON("b", "keeper", 1, test.older)}
		if err := json.Unmarshal([]byte("["+strings.Join(list, ",")+"]"), &pods); err != nil {
			t.Fatal(err)
		}
		if got := string(legacyInfos(pods, "")["keepers/info/k"]); got != test.want {
			t.Errorf("%s: info = %q, want %q", test.name, got, test.want)
		}
	}
}
