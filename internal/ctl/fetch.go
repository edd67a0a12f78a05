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
	"stolon/internal/lifeline"
	"stolon/internal/report"
	"stolon/internal/store"
)

// server is a daemon with the address at which it serves its metrics and its log.
type server struct {
	report.Process
	address string
	err     error // not nil: it has no address that can be reached from here
}

func (s server) name() string { return string(s.Kind) + "-" + s.UID }

// servers returns all daemons that the store knows, and also keepers that have been silent for so
// long that only the cluster data knows them.
func servers(in *store.State) []server {
	var out []server
	add := func(kind report.Kind, uid string, p cluster.Program, known string) {
		s := server{Process: report.Process{Kind: kind, UID: uid}}
		s.address, s.err = reachable(p, known)
		out = append(out, s)
	}
	keepers := cluster.SortedKeys(in.Keepers)
	if in.Data != nil {
		keepers = append(keepers, cluster.SortedKeys(in.Data.Keepers)...)
		slices.Sort(keepers)
	}
	for _, uid := range slices.Compact(keepers) {
		info, host := in.Keepers[uid], ""
		if info.PostgresState != nil {
			host = info.PostgresState.ListenAddress
		}
		add(report.KeeperKind, uid, info.Program, host)
	}
	for _, uid := range cluster.SortedKeys(in.Sentinels) {
		add(report.SentinelKind, uid, in.Sentinels[uid].Program, hostOf(in.Sentinels[uid].Lifeline))
	}
	for _, uid := range cluster.SortedKeys(in.Proxies) {
		add(report.ProxyKind, uid, in.Proxies[uid].Program, hostOf(in.Proxies[uid].Lifeline))
	}
	return out
}

func hostOf(l *cluster.Lifeline) string {
	if l == nil {
		return ""
	}
	host, _, _ := net.SplitHostPort(l.Address) // "" if the address is invalid
	return host
}

// reachable returns the address at which a daemon serves its metrics. If it listens on all
// addresses, its host is known, the one that it has published for other purposes. A loopback
// address of another machine or container would lead to a daemon of this one.
func reachable(p cluster.Program, known string) (string, error) {
	host, port, err := net.SplitHostPort(p.Metrics)
	if err != nil {
		return "", errors.New("the store has no address of its metrics (--metrics-listen-address)")
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = known
	}
	switch ip := net.ParseIP(host); {
	case host == "":
		return "", fmt.Errorf("it listens on %s, and the address of its machine is not known", p.Metrics)
	case (host == "localhost" || ip != nil && ip.IsLoopback()) && p.Host != lifeline.Host():
		return "", fmt.Errorf("it listens on %s of another machine or container: run \"stolonctl report\" there too", p.Metrics)
	}
	return net.JoinHostPort(host, port), nil
}

type answer struct {
	text string
	err  error
}

// fetchAll gets a page of each daemon. It asks all at the same time, so that those that don't
// answer take no longer than one.
func (c *daemonClient) fetchAll(daemons []server, page string) []answer {
	out := make([]answer, len(daemons))
	var all sync.WaitGroup
	for i, d := range daemons {
		all.Go(func() {
			out[i].text, out[i].err = c.fetch(d, page)
			if out[i].err != nil && page == "logs" {
				out[i].err = fmt.Errorf("%w\n"+logElsewhere, out[i].err, d.Kind)
			}
		})
	}
	all.Wait()
	return out
}

const (
	fetchLimit  = 2 * time.Second
	longestPage = 4 << 20 // bytes

	logElsewhere = `Only daemons with --serve-log serve their log. It is the standard error of stolon-%s.`
)

// daemonClient is a client of the daemons' HTTP ports.
type daemonClient struct {
	scheme string // http or https
	client *http.Client
}

// newDaemonClient returns a client that is configured by configFile, which has the format of
// promtool's --http.config.file; "" is no TLS and no credentials. The client uses HTTPS if the
// file has any setting below tls_config, and never falls back to HTTP, which would expose the password.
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
	client.Timeout = fetchLimit

	if reflect.ValueOf(conf.TLSConfig).IsZero() {
		return &daemonClient{scheme: "http", client: client}, nil
	}
	return &daemonClient{scheme: "https", client: client}, nil
}

func (c *daemonClient) fetch(s server, page string) (string, error) {
	if s.err != nil {
		return "", s.err
	}
	resp, err := c.client.Get(c.scheme + "://" + s.address + "/" + page)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()

	switch resp.StatusCode {
	case http.StatusOK:
		text, err := io.ReadAll(io.LimitReader(resp.Body, longestPage))
		return string(text), err
	case http.StatusBadRequest:
		return "", fmt.Errorf("%s requires TLS: give --http-config-file with a tls_config", s.address)
	case http.StatusUnauthorized:
		return "", fmt.Errorf("%s requires a password: give --http-config-file with a valid basic_auth", s.address)
	default:
		return "", fmt.Errorf("%s answers %s", s.address, resp.Status)
	}
}
