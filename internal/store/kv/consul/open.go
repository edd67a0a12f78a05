package consul

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"stolon/internal/store/kv"
)

// DefaultEndpoint is the default of --store-endpoints, as in 0.17.
const DefaultEndpoint = "http://127.0.0.1:8500"

// Config configures a Backend.
type Config struct {
	Endpoint string        // one agent's host:port, http:// or https:// URL; "" is DefaultEndpoint
	Timeout  time.Duration // of one request
	TLS      kv.TLS
	// TokenFile holds the ACL token. It is read for every request, so that a new token needs no restart. If it is empty,
	// the token comes from the environment, like the other settings of Consul's clients: CONSUL_HTTP_TOKEN,
	// CONSUL_HTTP_TOKEN_FILE, CONSUL_HTTP_AUTH, CONSUL_NAMESPACE.
	TokenFile string
}

// A Backend is a client of one Consul agent.
type Backend struct {
	endpoint string
	client   *api.Client
	http     *http.Client
	timeout  time.Duration
	hedger   kv.Hedger
	work     kv.Background

	// namespace and partition are those of Consul Enterprise, from the environment.
	namespace, partition string

	// blockingQueries are interrupted when an attempt gets no response but a later one does.
	blockingQueries kv.Interrupter
}

var _ kv.Backend = (*Backend)(nil)

// Open returns a client. It checks the configuration and reads the files, but
// doesn't wait for Consul to answer.
func Open(c Config) (*Backend, error) {
	endpoints, https, err := kv.ParseEndpoints(cmp.Or(c.Endpoint, DefaultEndpoint))
	if err != nil {
		return nil, err
	}
	if len(endpoints) > 1 {
		return nil, errors.New("consul does not support multiple endpoints; name one agent (--store-endpoints)")
	}
	if c.Timeout <= 0 {
		return nil, fmt.Errorf("--store-timeout must be positive, not %s", c.Timeout)
	}
	tlsConfig, err := c.TLS.Config(endpoints[0])
	if err != nil {
		return nil, err
	}
	tokenFile := cmp.Or(c.TokenFile, os.Getenv(api.HTTPTokenFileEnvName))
	if tokenFile != "" {
		if _, err := readToken(tokenFile); err != nil {
			return nil, err
		}
	}

	t := http.DefaultTransport.(*http.Transport).Clone()
	t.TLSClientConfig = tlsConfig
	// With HTTP/2, all requests would share a connection that hangs.
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP1(true)
	t.MaxIdleConnsPerHost = t.MaxIdleConns
	if https {
		t.Proxy = nil // as 0.17
	}
	b := &Backend{
		endpoint: endpoints[0],
		timeout:  c.Timeout,
		http:     &http.Client{Transport: &transport{next: t, tokenFile: tokenFile}},
	}
	b.hedger = kv.Hedger{Endpoints: 1, Timeout: c.Timeout, Classify: classify, Overtaken: b.blockingQueries.Interrupt}

	conf := api.DefaultConfig() // reads the environment
	conf.Scheme, conf.Address, _ = strings.Cut(endpoints[0], "://")
	conf.HttpClient = b.http
	b.namespace, b.partition = conf.Namespace, conf.Partition
	if b.client, err = api.NewClient(conf); err != nil {
		return nil, fmt.Errorf("endpoint %s: %w", endpoints[0], err)
	}
	return b, nil
}

// Close implements kv.Backend.
func (b *Backend) Close() error {
	b.work.Close()
	b.blockingQueries.Interrupt()
	b.http.CloseIdleConnections()
	return nil
}

// A transport adds the token to each request, and turns unexpected HTTP statuses into a *statusError. The library
// reports them differently for each call.
type transport struct {
	next      *http.Transport
	tokenFile string
}

// A statusError is an unexpected HTTP status.
type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string {
	return strings.TrimSpace(fmt.Sprintf("HTTP status %d: %s", e.code, e.text))
}

func (t *transport) RoundTrip(req *http.Request) (*http.Response, error) {
	if t.tokenFile != "" {
		token, err := readToken(t.tokenFile)
		if err != nil {
			return nil, err
		}
		req = req.Clone(req.Context()) // a RoundTripper must not modify its request
		req.Header.Set("X-Consul-Token", token)
	}
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}

	// Another server's "not found", such as etcd's, must not look like a store without data.
	readsKey := req.Method == http.MethodGet && strings.HasPrefix(req.URL.Path, "/v1/kv/")
	if readsKey && resp.StatusCode == http.StatusNotFound && resp.Header.Get("X-Consul-Index") == "" {
		_ = resp.Body.Close()
		return nil, &statusError{resp.StatusCode, "the server is not Consul; check --store-backend and --store-endpoints"}
	}

	switch resp.StatusCode {
	case http.StatusOK, http.StatusNotFound, http.StatusConflict:
		return resp, nil
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1000))
	if err != nil {
		return nil, err
	}
	return nil, &statusError{resp.StatusCode, string(text)}
}

// CloseIdleConnections is called by the method of http.Client.
func (t *transport) CloseIdleConnections() { t.next.CloseIdleConnections() }

func readToken(file string) (string, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return "", &tokenError{fmt.Errorf("--store-token-file: %w", err)}
	}
	token := strings.TrimSpace(string(b))
	if token == "" || strings.ContainsAny(token, "\r\n") {
		return "", &tokenError{fmt.Errorf("--store-token-file %s holds no token: one line is expected", file)}
	}
	return token, nil
}

// A tokenError reports an unusable token file. It is not retryable.
type tokenError struct{ error }
