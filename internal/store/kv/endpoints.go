package kv

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
)

// ParseEndpoints returns the URLs in the value of --store-endpoints, by 0.17's rules: they
// have no path, and are all http or all https.
func ParseEndpoints(s string) (endpoints []string, https bool, err error) {
	scheme := ""
	for item := range strings.SplitSeq(s, ",") {
		if !strings.Contains(item, "://") {
			item = "http://" + item
		}
		if strings.Contains(item, "@") {
			// The item is not shown: it holds a password.
			return nil, false, errors.New("--store-endpoints: user and password in an endpoint are not supported; " +
				"use --store-username and --store-password-file")
		}
		u, err := url.Parse(item)
		if err != nil {
			return nil, false, fmt.Errorf("--store-endpoints: %w; write host:port, http://host:port or https://host:port", err)
		}
		if u.Scheme != "http" && u.Scheme != "https" {
			return nil, false, errors.New("endpoints scheme must be http or https (--store-endpoints)")
		}
		if _, port, err := net.SplitHostPort(u.Host); err != nil || port == "" || u.Hostname() == "" {
			return nil, false, fmt.Errorf("--store-endpoints: %q is not host:port, http://host:port or https://host:port", item)
		}
		if scheme != "" && u.Scheme != scheme {
			return nil, false, errors.New("all the endpoints must have the same scheme (--store-endpoints)")
		}
		scheme = u.Scheme
		endpoints = append(endpoints, u.Scheme+"://"+u.Host)
	}
	return endpoints, scheme == "https", nil
}
