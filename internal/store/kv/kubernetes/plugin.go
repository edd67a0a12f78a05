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
// program inside of a request, and ignores the request's context (roundTripper in plugin/pkg/client/auth/exec). So each
// request first waits for the credentials here, where it can give up. A nil *credentialPlugin is always ready.
type credentialPlugin struct {
	command   string
	transport http.RoundTripper
	server    *url.URL

	runs    singleflight.Group
	running atomic.Bool
}

// awaitFirstLogin gives the plugin more time than a request has. If it fails, the first request reports that.
func (p *credentialPlugin) awaitFirstLogin() {
	ctx, cancel := context.WithTimeout(context.Background(), firstLoginTimeout)
	defer cancel()
	_ = p.await(ctx)
}

// await waits until client-go has valid credentials. If ctx ends first, the plugin keeps running, because nothing can
// stop it, and later calls wait for that same run.
func (p *credentialPlugin) await(ctx context.Context) error {
	if p == nil {
		return nil
	}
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
