package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
)

// firstLoginTimeout limits the first run of a credential plugin, which may wait for a login in a browser.
const firstLoginTimeout = time.Minute

var errPluginFailed = errors.New("the kubeconfig's credential plugin has failed")

// A credentialPlugin is the program of a kubeconfig's "exec". Whenever client-go has no valid credentials, it runs that
// program inside of a request, and ignores the request's context (roundTripper in plugin/pkg/client/auth/exec). So a
// credentialPlugin wraps client-go's transport, and lets each request give up.
type credentialPlugin struct {
	command   string
	transport http.RoundTripper
	server    *url.URL

	runs    singleflight.Group
	running atomic.Bool
}

// RoundTrip implements http.RoundTripper. client-go also runs the plugin after a response with the status 401, before
// it returns that. The request is then abandoned, and later ones wait in await.
func (p *credentialPlugin) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	if err := p.await(ctx); err != nil {
		return nil, err
	}

	var resp *http.Response
	done := make(chan error)
	go func() {
		var err error
		resp, err = p.transport.RoundTrip(req)
		select {
		case done <- err:
		case <-ctx.Done():
			if err == nil {
				_ = resp.Body.Close()
			}
		}
	}()
	select {
	case err := <-done:
		return resp, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// WrappedRoundTripper lets utilnet.CloseIdleConnectionsFor find the connections.
func (p *credentialPlugin) WrappedRoundTripper() http.RoundTripper { return p.transport }

// awaitFirstLogin gives the plugin more time than a request has. If it fails, the first request reports that.
func (p *credentialPlugin) awaitFirstLogin() {
	ctx, cancel := context.WithTimeout(context.Background(), firstLoginTimeout)
	defer cancel()
	_ = p.await(ctx)
}

// await waits until client-go has valid credentials. If ctx ends first, the plugin keeps running, because nothing can
// stop it, and later calls wait for that same run.
func (p *credentialPlugin) await(ctx context.Context) error {
	select {
	case result := <-p.runs.DoChan("", func() (any, error) { return nil, p.run() }):
		return result.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// run makes client-go get its credentials, by a request that is cancelled already, and so is never sent.
func (p *credentialPlugin) run() error {
	p.running.Store(true)
	defer p.running.Store(false)

	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_, err := p.transport.RoundTrip((&http.Request{URL: p.server, Header: http.Header{}}).WithContext(ctx))
	if cause, failed := strings.CutPrefix(fmt.Sprint(err), "getting credentials: "); failed {
		return fmt.Errorf("%w: %s", errPluginFailed, cause)
	}
	return nil
}

func (p *credentialPlugin) isRunning() bool { return p != nil && p.running.Load() }
