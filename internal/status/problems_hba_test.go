package status

import (
	"net/netip"
	"slices"
	"testing"
)

func TestProxiesThatPGHBAExcludes(t *testing.T) {
	sources := map[string]netip.Addr{
		"a": netip.MustParseAddr("10.0.0.1"), "b": netip.MustParseAddr("10.0.0.2"), "c": netip.MustParseAddr("10.0.0.9"),
	}
	for name, tt := range map[string]struct{ lines, want []string }{
		"the default":   {nil, nil},
		"all":           {[]string{"hostssl all all 10.0.0.0/24 md5"}, nil},
		"none, or NAT":  {[]string{"host all all 192.168.0.0/24 md5"}, nil},
		"one forgotten": {[]string{"host all all 10.0.0.1/32 md5", "host all all 10.0.0.2/32 md5 # b"}, []string{"c"}},
		"only one":      {[]string{"local all all peer", "host all all 10.0.0.1/32 md5"}, []string{"b", "c"}},
		"a mask":        {[]string{"host all all 10.0.0.0 255.255.255.252 md5"}, []string{"c"}},
		"a host name":   {[]string{"host all all 10.0.0.0/30 md5", "host all all proxy-c md5"}, nil},
		"a keyword":     {[]string{"host all all 10.0.0.0/30 md5", "host all all samenet md5"}, nil},
		"rejections":    {[]string{"host all all 10.0.0.0/30 md5", "host all all all reject"}, []string{"c"}},
		"a wider rule":  {[]string{"host shop app 10.0.0.0/30 md5", "host all all 10.0.0.9/32 md5"}, nil},
		"a program on one machine": {
			[]string{"host all monitor 10.0.0.1/32 md5", "host shop app 10.0.0.0/24 md5"}, nil,
		},
		"only another user": {
			[]string{"host all monitor 10.0.0.0/24 md5", "host shop app 10.0.0.0/30 md5"}, []string{"c"},
		},
	} {
		rules, _ := hostRules(tt.lines)
		var got []string
		for _, proxy := range []string{"a", "b", "c"} {
			if _, excluded := missingRule(rules, sources, proxy); excluded {
				got = append(got, proxy)
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: excluded are %v, want %v", name, got, tt.want)
		}
	}
}
