package live

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// serve serves the page of a cluster whose store has these keys and values.
func serve(t *testing.T, values map[string][]byte) (string, *store.Client) {
	t.Helper()
	return serveWithBackups(t, values, "")
}

func serveWithBackups(t *testing.T, values map[string][]byte, lastBackupFile string) (string, *store.Client) {
	t.Helper()
	st := store.NewClient(memory.New().Client("page", nil), "stolon/cluster", "bench")
	for key, value := range values {
		if _, err := st.Raw().Commit(t.Context(), nil, []kv.Op{{Key: key, Value: value}}); err != nil {
			t.Fatal(err)
		}
	}
	p, err := New(st, PageOptions{ClusterName: "bench", StoreTimeout: time.Second, LastBackupFile: lastBackupFile})
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	p.Serve(mux)
	srv := httptest.NewServer(mux)
	t.Cleanup(srv.Close)
	return srv.URL, st
}

// recorded returns the keys of a cluster of 0.17 with three keepers, and a history.
func recorded(t *testing.T) map[string][]byte {
	t.Helper()
	b, err := os.ReadFile("../../store/testdata/sync.store.json")
	if err != nil {
		t.Fatal(err)
	}
	var raw map[string]json.RawMessage
	if err := json.Unmarshal(b, &raw); err != nil {
		t.Fatal(err)
	}
	out := map[string][]byte{}
	for key, value := range raw {
		if !strings.Contains(key, "sentinel-leader") {
			out[key] = value
		}
	}
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	before := at.Add(-time.Hour)
	out["stolon/cluster/bench/ext/history"] = encodeHistory(nil, cluster.History{
		{Time: before, What: event.SwitchoverFenced, Keeper: "keeper0"},
		{Time: before.Add(150 * time.Millisecond), What: event.MasterElected, Keeper: "keeper1"},
		{Time: before.Add(220 * time.Millisecond), What: event.ProxiesRouted, Keeper: "keeper1"},
		{Time: at, What: event.MasterFailed, Keeper: "keeper1", Why: "master <script>dead</script>"},
		{Time: at.Add(300 * time.Millisecond), What: event.MasterElected, Keeper: "keeper0"},
		{Time: at.Add(900 * time.Millisecond), What: event.ProxiesRouted, Keeper: "keeper0"},
	})
	return out
}

// encodeHistory returns the history after the leader has written each of the entries with that evidence.
func encodeHistory(evidence *event.Evidence, entries []cluster.HistoryEntry) []byte {
	var h cluster.History
	for _, e := range entries {
		h = h.Record(e, evidence)
	}
	return store.Encode(h)
}

func get(t *testing.T, url string) (string, http.Header) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s, %v", url, resp.Status, err)
	}
	return string(b), resp.Header
}

func TestPageShowsTheCluster(t *testing.T) {
	url, _ := serve(t, recorded(t))
	text, header := get(t, url)
	for _, want := range []string{
		"<title>bench · stolon</title>", "<h3>keeper0</h3>", "<h3>7ea486eb</h3>", "If the master died now",
		"keeper1 → keeper0, failover: master &lt;script&gt;dead&lt;/script&gt;",
		"clients had no master for 900ms", `<rect class="promotion" width="100"`,
		`<rect class="election" width="33.3`, "promotion 600ms",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if strings.Contains(text, "<script>dead") {
		t.Error("text of the store is not escaped")
	}
	if csp := header.Get("Content-Security-Policy"); !strings.Contains(csp, "default-src 'none'") {
		t.Errorf("the page may load from anywhere: %q", csp)
	}
	for _, name := range []string{"page.css", "page.js"} {
		if text, _ := get(t, url+"/status/"+name); text == "" {
			t.Errorf("%s is empty", name)
		}
	}
}

func TestPageShowsTheAgeOfTheLastBackup(t *testing.T) {
	file := filepath.Join(t.TempDir(), "last")
	ended := time.Now().Add(-5 * time.Hour)
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(file, ended, ended); err != nil {
		t.Fatal(err)
	}

	for path, want := range map[string]string{
		file:              "It ended 5h ago, at " + ended.UTC().Format(time.DateTime) + " UTC.",
		file + ".missing": "None is known.",
		"":                "",
	} {
		url, _ := serveWithBackups(t, recorded(t), path)
		text, _ := get(t, url)
		_, section, _ := strings.Cut(text, "<h2>Last backup</h2><p>")
		if got, _, _ := strings.Cut(section, "</p>"); got != want {
			t.Errorf("with the file %q the page says %q, want %q", path, got, want)
		}
	}
}

func TestPageShowsZonesAndPriorities(t *testing.T) {
	values := recorded(t)
	const key = "stolon/cluster/bench/keepers/info/keeper0"
	values[key] = []byte(strings.Replace(string(values[key]), "{", `{"zone":"west","priority":200,`, 1))
	url, _ := serve(t, values)
	if text, _ := get(
		t,
		url,
	); !strings.Contains(text, " · zone west · priority 200 · ") ||
		strings.Count(text, "priority") != 1 {
		t.Errorf("the page shows other zones and priorities:\n%s", text)
	}
}

func TestPageExplainsUnusableClusterData(t *testing.T) {
	for name, tt := range map[string]struct {
		value []byte
		want  string
	}{
		"no cluster":     {nil, "there is no cluster yet"},
		"unreadable":     {[]byte("{"), "the cluster data can&#39;t be read"},
		"another format": {[]byte(`{"formatVersion":9}`), "the cluster data can&#39;t be"},
	} {
		t.Run(name, func(t *testing.T) {
			values := map[string][]byte{}
			if tt.value != nil {
				values["stolon/cluster/bench/clusterdata"] = tt.value
			}
			url, _ := serve(t, values)
			if text, _ := get(t, url); !strings.Contains(text, tt.want) {
				t.Errorf("the page lacks %q:\n%s", tt.want, text)
			}
		})
	}
}

func TestEventStreamSendsChanges(t *testing.T) {
	url, st := serve(t, recorded(t))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/status/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	seen := func(text string) bool {
		for lines.Scan() {
			if line := lines.Text(); line != "" && !strings.HasPrefix(line, "data: ") {
				t.Fatalf("not part of an event: %q", line)
			} else if strings.Contains(line, text) {
				return true
			}
		}
		return false
	}
	if !seen("<h3>7ea486eb</h3>") {
		t.Fatalf("the proxy is not shown: %v", lines.Err())
	}
	deleteProxy := kv.Op{Key: st.Raw().ProxyKey("7ea486eb"), Delete: true}
	if _, err := st.Raw().Commit(t.Context(), nil, []kv.Op{deleteProxy}); err != nil {
		t.Fatal(err)
	}
	if !seen("No proxy is known") {
		t.Errorf("the page still shows the deleted proxy: %v", lines.Err())
	}
}

func TestPageCountsTheWaitForAStandbyAsOutage(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	keys := recorded(t)
	keys["stolon/cluster/bench/ext/history"] = encodeHistory(&event.Evidence{CommitsWait: true}, cluster.History{
		{Time: at, What: event.MasterFailed, Keeper: "keeper1"},
		{Time: at.Add(time.Second), What: event.MasterElected, Keeper: "keeper0"},
		{Time: at.Add(2 * time.Second), What: event.ProxiesRouted},
		{Time: at.Add(8 * time.Second), What: event.CommitsAcknowledged},
	})
	url, _ := serve(t, keys)
	text, _ := get(t, url)
	for _, want := range []string{
		"clients could not commit for 8s", "synchronization 6s",
		`<rect class="synchronization" width="100"`, `<rect class="promotion" width="25"`,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

// failingStore fails to read while err is set.
type failingStore struct {
	*store.Client
	err error
}

func (s *failingStore) State(ctx context.Context) (*store.State, error) {
	if s.err != nil {
		return nil, s.err
	}
	return s.Client.State(ctx)
}

func TestPageShowsTheLastKnownStateWhileTheStoreIsUnreachable(t *testing.T) {
	_, client := serve(t, recorded(t))
	st := &failingStore{Client: client}
	p, err := New(st, PageOptions{ClusterName: "bench", StoreTimeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	if text := string(p.renderCluster(t.Context())); strings.Contains(text, "Last known") {
		t.Errorf("a current state is called outdated: %s", text)
	}

	st.err = context.DeadlineExceeded
	p.renderedAt, p.knownAt = time.Time{}, time.Now().Add(-10*time.Minute)
	text := string(p.renderCluster(t.Context()))
	for _, want := range []string{"the store does not answer", "Last known state, from 10m ago", "<h3>keeper0</h3>"} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}
