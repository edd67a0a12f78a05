package consul

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"stolon/internal/store/kv"
)

// Only Consul Enterprise has namespaces, so the agent is a mock.
func TestEachOperationOfATransactionNamesTheNamespace(t *testing.T) {
	t.Setenv("CONSUL_NAMESPACE", "db")
	t.Setenv("CONSUL_PARTITION", "east")
	received := make(chan api.TxnOps, 10)
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var ops api.TxnOps
		_ = json.NewDecoder(r.Body).Decode(&ops)
		received <- ops
		fmt.Fprint(w, "{}")
	}))
	defer agent.Close()
	b, err := Open(Config{Endpoint: agent.URL, Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()

	if _, err := b.Commit(t.Context(), []kv.Condition{{Key: "a"}}, []kv.Op{{Key: "b", Delete: true}}); err != nil {
		t.Fatal(err)
	}
	ops := <-received
	if len(ops) != 2 {
		t.Fatalf("the transaction has %d operations, want 2", len(ops))
	}
	for _, op := range ops {
		if op.KV.Namespace != "db" || op.KV.Partition != "east" {
			t.Errorf("got the operation %+v, want the namespace db and the partition east", op.KV)
		}
	}
}
