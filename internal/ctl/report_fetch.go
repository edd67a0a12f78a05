package ctl

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/common/config"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/status"
	"stolon/internal/store"
)

const (
	fetchTimeout = 2 * time.Second
	maxPageBytes = 4 << 20

	metricsPage = "metrics"
	logsPage    = "logs"
)

// A daemonEndpoint is the address at which a daemon serves its metrics and its log.
type daemonEndpoint struct {
	status.Process
	address string
	err     error // why it has no address that can be reached from here
}

// daemonEndpoints returns the endpoints of all daemons that the store knows, including keepers whose info has expired.
func daemonEndpoints(st *store.State) []daemonEndpoint {
	var endpoints []daemonEndpoint
	add := func(kind status.ProcessKind, uid string, program cluster.Program, publishedHost string) {
		address, err := metricsAddress(program, publishedHost)
		endpoints = append(endpoints, daemonEndpoint{status.Process{Kind: kind, UID: uid}, address, err})
	}

	keepers := cluster.SortedKeys(st.Keepers)
	if st.Data != nil {
		keepers = append(keepers, cluster.SortedKeys(st.Data.Keepers)...)
		slices.Sort(keepers)
	}
	for _, uid := range slices.Compact(keepers) {
		info, host := st.Keepers[uid], ""
		if info.PostgresState != nil {
			host = info.PostgresState.ListenAddress
		}
		add(status.KindKeeper, uid, info.Program, host)
	}
	for _, uid := range cluster.SortedKeys(st.Sentinels) {
		add(status.KindSentinel, uid, st.Sentinels[uid].Program, "")
	}
	for _, uid := range cluster.SortedKeys(st.Proxies) {
		add(status.KindProxy, uid, st.Proxies[uid].Program, "")
	}
	return endpoints
}

// metricsAddress returns the address at which a daemon serves its metrics. If it listens on all addresses, the host is
// publishedHost, which the daemon has published for another purpose.
func metricsAddress(program cluster.Program, publishedHost string) (string, error) {
	host, port, err := net.SplitHostPort(program.Metrics)
	if err != nil {
		return "", errors.New("the store has no address of its metrics (--metrics-listen-address)")
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = publishedHost
	}
	if host == "" {
		return "", fmt.Errorf("it listens on %s, and the address of its machine is not known", program.Metrics)
	}

	// A loopback address of another machine or container would reach a daemon of this one.
	isLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	if isLoopback && program.Host != daemon.Host() {
		return "", fmt.Errorf(`it listens on %s of another machine or container: run "stolonctl report" there too`,
			program.Metrics)
	}
	return net.JoinHostPort(host, port), nil
}

// daemonClient is a client of the daemons' HTTP ports.
type daemonClient struct {
	scheme string // http or https
	client *http.Client
}

// newDaemonClient returns a client that is configured by configFile, which has the format of promtool's
// --http.config.file; "" means no TLS and no credentials. The client uses HTTPS if the file has any setting below
// tls_config, and never falls back to HTTP, which would expose the password.
func newDaemonClient(configFile string) (*daemonClient, error) {
	conf := &config.HTTPClientConfig{}
	if configFile != "" {
		content, err := os.ReadFile(configFile)
		if err != nil {
			return nil, err
		}
		conf, err = config.LoadHTTPConfig(string(content))
		if err != nil {
			return nil, err
		}
		conf.SetDirectory(filepath.Dir(configFile))
	}
	conf.FollowRedirects = false

	client, err := config.NewClientFromConfig(*conf, "stolonctl", config.WithKeepAlivesDisabled())
	if err != nil {
		return nil, err
	}
	client.Timeout = fetchTimeout

	if reflect.ValueOf(conf.TLSConfig).IsZero() {
		return &daemonClient{scheme: "http", client: client}, nil
	}
	return &daemonClient{scheme: "https", client: client}, nil
}

type pageResponse struct {
	body string
	err  error
}

// fetchAll gets a page from each endpoint. The requests are concurrent, so that their timeouts don't add up.
func (c *daemonClient) fetchAll(endpoints []daemonEndpoint, page string) []pageResponse {
	responses := make([]pageResponse, len(endpoints))
	var requests sync.WaitGroup
	for i, endpoint := range endpoints {
		requests.Go(func() {
			body, err := c.fetch(endpoint, page)
			if err != nil && page == logsPage {
				err = fmt.Errorf("%w\nOnly daemons with --serve-log serve their log. It is the standard error of stolon-%s",
					err, endpoint.Kind)
			}
			responses[i] = pageResponse{body, err}
		})
	}
	requests.Wait()
	return responses
}

func (c *daemonClient) fetch(endpoint daemonEndpoint, page string) (string, error) {
	if endpoint.err != nil {
		return "", endpoint.err
	}
	resp, err := c.client.Get(c.scheme + "://" + endpoint.address + "/" + page)
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }() // it is only read

	switch resp.StatusCode {
	case http.StatusOK:
		body, err := io.ReadAll(io.LimitReader(resp.Body, maxPageBytes))
		return string(body), err
	case http.StatusBadRequest:
		return "", fmt.Errorf("%s requires TLS: give --http-config-file with a tls_config", endpoint.address)
	case http.StatusUnauthorized:
		return "", fmt.Errorf("%s requires a password: give --http-config-file with a valid basic_auth", endpoint.address)
	default:
		return "", fmt.Errorf("%s answers %s", endpoint.address, resp.Status)
	}
}
