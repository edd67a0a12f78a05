package keeper

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store/kv/memory"
)

func (h *harness) wantHTTPStatus(when, path string, want int) {
	h.t.Helper()
	mux, response := http.NewServeMux(), httptest.NewRecorder()
	h.keeper.ServeHealth(mux)
	mux.ServeHTTP(response, httptest.NewRequest(http.MethodOptions, path, nil))
	if response.Code != want {
		h.t.Errorf("%s: %s has status %d (%q), want %d", when, path, response.Code, response.Body, want)
	}
}

func TestPrimaryEndpointNeedsTheRouteAndTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		route := func(db string) {
			h.edit(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = db })
			synctest.Sleep(time.Second)
		}

		route("")
		h.wantHTTPStatus("fenced", "/primary", http.StatusServiceUnavailable)
		route("db1")
		h.wantHTTPStatus("routed", "/primary", http.StatusOK)
		h.wantHTTPStatus("routed", "/replica", http.StatusServiceUnavailable)

		h.setHook(func(context.Context, memory.Request) error { return errors.New("down") })
		synctest.Sleep(11 * time.Second)
		h.wantHTTPStatus("without the store", "/primary", http.StatusServiceUnavailable)
	})
}
