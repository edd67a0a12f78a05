package ctl

import (
	"slices"
	"testing"
	"testing/fstest"
)

func TestLocalDaemonsAreFoundWithoutTheStore(t *testing.T) {
	var got []string
	for _, e := range localEndpoints(fstest.MapFS{
		"1/cmdline": {Data: []byte("/usr/bin/stolon-keeper\x00--metrics-listen-address\x00:9001\x00")},
		"2/cmdline": {Data: []byte("stolon-proxy\x00--cluster-name=prod\x00")},
		"2/environ": {Data: []byte("STPROXY_METRICS_LISTEN_ADDRESS=10.0.0.1:9002\x00")},
		"3/cmdline": {Data: []byte("stolon-proxy\x00--cluster-name=other\x00")},
		"4/cmdline": {},
	}, "prod") {
		got = append(got, string(e.Kind)+" "+e.UID+" "+e.address)
	}
	if want := []string{"keeper pid1 localhost:9001", "proxy pid2 10.0.0.1:9002"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
