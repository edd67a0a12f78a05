package kubecluster

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// apiClient polls the API server. Running kubectl for that would take processor time from the
// processes that are being measured.
type apiClient struct {
	http  *http.Client
	token string
}

// newAPIClient waits until the API server has written its certificate.
func newAPIClient(t testing.TB, certFile, token string) *apiClient {
	roots := x509.NewCertPool()
	harness.Await(t, Timeout, "the API server has written its certificate", func() (string, bool) {
		pem, err := os.ReadFile(certFile)
		return fmt.Sprint(err), roots.AppendCertsFromPEM(pem)
	})
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	return &apiClient{http: &http.Client{Transport: transport, Timeout: time.Minute}, token: token}
}

// do sends a request without a body, with the administrator's token.
func (a *apiClient) do(method, path string, header http.Header) (status int, body []byte, err error) {
	req, err := http.NewRequest(method, apiServerURL+path, nil)
	if err != nil {
		return 0, nil, err
	}
	maps.Copy(req.Header, header)
	req.Header.Set("Authorization", "Bearer "+a.token)
	resp, err := a.http.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()

	body, err = io.ReadAll(resp.Body)
	return resp.StatusCode, body, err
}

// Request sends a request without a body as the administrator, and returns the response's body. Any
// status but 200 is an error.
func (c *Cluster) Request(method, path string) ([]byte, error) {
	status, body, err := c.api.do(method, path, nil)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s %s: status %d: %s", method, path, status, body)
	}
	return body, err
}

// Authorizes reports whether the API server allows the user to make a request. The request is a dry run without a
// body, so it changes nothing.
func (c *Cluster) Authorizes(t testing.TB, user, method, path string) bool {
	t.Helper()
	status, body, err := c.api.do(method, path+"?dryRun=All", http.Header{"Impersonate-User": {user}})
	if err != nil || status == http.StatusUnauthorized || status >= http.StatusInternalServerError {
		t.Fatalf("%s %s as %s: status %d, error %v: %s", method, path, user, status, err, body)
	}
	return status != http.StatusForbidden
}

// Get reads an API path and decodes the JSON response into v, unless v is nil.
func (c *Cluster) Get(path string, v any) error {
	body, err := c.Request(http.MethodGet, path)
	if err != nil || v == nil {
		return err
	}
	return json.Unmarshal(body, v)
}

// A Pod has the fields of the API object that tests use.
type Pod struct {
	Metadata struct {
		Name              string
		UID               string
		Labels            map[string]string
		DeletionTimestamp *time.Time
	}
	Spec struct {
		NodeName string
	}
	Status struct {
		Phase             string
		PodIP             string
		Conditions        conditions
		ContainerStatuses []struct {
			ContainerID  string
			RestartCount int
		}
	}
}

// Ready reports whether the pod is ready and not terminating.
func (p Pod) Ready() bool {
	return p.Status.Conditions.ready() && p.Metadata.DeletionTimestamp == nil
}

type (
	condition  struct{ Type, Status string }
	conditions []condition
)

func (c conditions) ready() bool { return slices.Contains(c, condition{"Ready", "True"}) }

// Pods lists the pods of a namespace, sorted by name.
func (c *Cluster) Pods(namespace string) ([]Pod, error) {
	var list struct{ Items []Pod }
	err := c.Get("/api/v1/namespaces/"+namespace+"/pods", &list)
	return list.Items, err
}

// A Service has the fields of the API object that tests use.
type Service struct {
	Spec struct {
		ClusterIP string // "None" if the Service is headless
		Ports     []struct {
			Name string
			Port int
		}
	}
}

// Service reads a Service.
func (c *Cluster) Service(namespace, name string) (Service, error) {
	var s Service
	err := c.Get("/api/v1/namespaces/"+namespace+"/services/"+name, &s)
	return s, err
}

// AwaitNode waits until the node is ready and has no taints.
func (c *Cluster) AwaitNode(t testing.TB, n *Node) {
	t.Helper()
	harness.Await(t, Timeout, n.Name+" is ready", func() (string, bool) {
		var node struct {
			Spec   struct{ Taints []struct{ Key string } }
			Status struct{ Conditions conditions }
		}
		err := c.Get("/api/v1/nodes/"+n.Name, &node)
		return fmt.Sprint(node, err), node.Status.Conditions.ready() && len(node.Spec.Taints) == 0
	})
}
