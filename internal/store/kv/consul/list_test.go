package consul

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// Consul omits the keys that the token may not read. That must not look like a store with fewer keys.
func TestFilteredListIsAnError(t *testing.T) {
	const keys = `[{"Key":"c/ext/history","Value":"e30=","ModifyIndex":7}]`
	tests := []struct {
		name, list string // "" is none
		filtered   bool   // as Consul reports since 1.11
		get        int    // status of a read of one key
		denied     bool
	}{
		{"an empty store", "", false, http.StatusNotFound, false},
		{"no key may be read", "", false, http.StatusForbidden, true},
		{"some keys may be read", keys, true, http.StatusForbidden, true},
		{"all keys may be read", keys, false, http.StatusNotFound, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("X-Consul-Index", "9")
				w.Header().Set("X-Consul-LastContact", "0")
				switch {
				case !r.URL.Query().Has("recurse"):
					w.WriteHeader(tt.get)
				case tt.list == "":
					w.WriteHeader(http.StatusNotFound)
				default:
					if tt.filtered {
						w.Header().Set("X-Consul-Results-Filtered-By-ACLs", "true")
					}
					_, _ = w.Write([]byte(tt.list))
				}
			}))
			defer agent.Close()
			b, err := Open(Config{Endpoint: agent.URL, Timeout: time.Second})
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			snap, err := b.List(t.Context(), "c/")
			if denied := err != nil &&
				strings.Contains(err.Error(), "--store-token-file"); denied != tt.denied ||
				!denied && err != nil {
				t.Errorf("List = %v, %v, want it denied: %t", snap, err, tt.denied)
			}
		})
	}
}

// Another server's 404 must not look like a store without a cluster.
func TestOtherServerIsNotAnEmptyStore(t *testing.T) {
	etcd := httptest.NewServer(http.NotFoundHandler())
	defer etcd.Close()
	b, err := Open(Config{Endpoint: etcd.URL, Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if pair, err := b.Get(t.Context(), "c/clusterdata"); err == nil || !strings.Contains(err.Error(), "--store-backend") {
		t.Errorf("Get = %v, %v, want it to name --store-backend", pair, err)
	}
	if snap, err := b.List(t.Context(), "c/"); err == nil || !strings.Contains(err.Error(), "--store-backend") {
		t.Errorf("List = %v, %v, want it to name --store-backend", snap, err)
	}
}
