package register

import (
	"reflect"
	"testing"

	"github.com/hashicorp/consul/api"
)

// REG-C6
func TestClientConfig(t *testing.T) {
	got, err := ConsulConfig{
		Endpoint: "https://consul:8501", CertFile: "c", KeyFile: "k", CA: "ca", SkipTLSVerify: true,
	}.client()
	if err != nil {
		t.Fatal(err)
	}
	tls := got.TLSConfig
	hasFiles := tls.CertFile == "c" && tls.KeyFile == "k" && tls.CAFile == "ca"
	hasEndpoint := got.Scheme == "https" && got.Address == "consul:8501"
	if !hasEndpoint || !hasFiles || !tls.InsecureSkipVerify {
		t.Errorf("the client's configuration is %+v", got)
	}
	got, err = (ConsulConfig{Endpoint: "http://127.0.0.1:8500", CertFile: "c"}).client()
	if err != nil || got.Scheme != "http" || got.TLSConfig.CertFile != "" {
		t.Errorf("without TLS: %+v, %v", got, err)
	}
}

// REG-D1, REG-D2
func TestRegistrationHasTCPCheck(t *testing.T) {
	got := registration(Service{ID: "i", Name: "n", Address: "::1", Port: 5432, Tags: []string{"slave"}})
	want := &api.AgentServiceRegistration{
		ID: "i", Name: "n", Address: "::1", Port: 5432, Tags: []string{"slave"},
		Check: &api.AgentServiceCheck{TCP: "[::1]:5432", Interval: "10s"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("registration = %+v, want %+v", got, want)
	}
}

// REG-D3
func TestServicesOfOtherNodesAreForeign(t *testing.T) {
	got := foreignServices([]*api.CatalogService{
		nil,
		{Node: "here", ServiceID: "a", ServiceName: "n", ServiceAddress: "h", ServicePort: 1, ServiceTags: []string{"x"}},
		{Node: "there", ServiceID: "b"},
	}, "here")
	want := []Service{{ID: "b", Foreign: true}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("services = %+v, want %+v", got, want)
	}
}
