// Package fakeapi is an in-memory stand-in for the Kubernetes API server, for tests. It has the
// part of the API that the store and stolon 0.17 use: namespaced core objects with get, list,
// watch, create, update, patch and delete. The tests of package kubernetes run against both
// it and the real server.
package fakeapi

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"uuid"

	jsonpatch "github.com/evanphx/json-patch/v5"
)

// Size limits of the API server, in bytes.
const (
	maxAnnotations = 256 << 10
	maxData        = 1 << 20
)

var fieldName = regexp.MustCompile(`^[-._a-zA-Z0-9]{1,253}$`)

// A Server is an http.Handler. A bearer token is the name of a user. The user "admin" may do
// everything; any other what the Role of the same name allows in the request's namespace.
type Server struct {
	mux *http.ServeMux

	mu      sync.Mutex
	version int64
	objects map[location][]byte
	events  []event       // every change so far
	changed chan struct{} // closed at the next change
}

// location identifies an object, or without a name a collection.
type location struct{ namespace, resource, name string }

type event struct {
	at     location
	Type   string          `json:"type"`
	Object json.RawMessage `json:"object"`
}

// fields are those of an object that the server reads.
type fields struct {
	Metadata struct {
		Name, UID, ResourceVersion string
		Labels, Annotations        map[string]string
	}
	Data  map[string]string
	Rules []struct{ Resources, Verbs []string }
}

// A status is a failure, in the form of the API.
type status struct {
	Kind       string `json:"kind"`
	APIVersion string `json:"apiVersion"`
	Status     string `json:"status"`
	Code       int    `json:"code"`
	Message    string `json:"message"`
	Details    struct {
		Kind   string              `json:"kind,omitempty"`
		Causes []map[string]string `json:"causes,omitempty"`
	} `json:"details"`
}

func failure(code int, format string, args ...any) *status {
	return &status{
		Kind: "Status", APIVersion: "v1", Status: "Failure", Code: code, Message: fmt.Sprintf(format, args...),
	}
}

func notFound(at location) *status {
	s := failure(http.StatusNotFound, "%s %q not found", at.resource, at.name)
	s.Details.Kind = at.resource
	return s
}

func invalid(at location, cause string) *status {
	s := failure(http.StatusUnprocessableEntity, "%s %q is invalid: %s", at.resource, at.name, cause)
	s.Details.Causes = []map[string]string{{"message": cause}}
	return s
}

// New returns a server without any object or namespace.
func New() *Server {
	s := &Server{mux: http.NewServeMux(), version: 100, objects: map[location][]byte{}, changed: make(chan struct{})}
	for _, pattern := range []string{
		"/api/v1/namespaces",
		"/api/v1/namespaces/{name}",
		"/api/v1/namespaces/{namespace}/{resource}",
		"/api/v1/namespaces/{namespace}/{resource}/{name}",
		"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/{resource}",
		"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/{resource}/{name}",
	} {
		s.mux.HandleFunc(pattern, s.handle)
	}
	return s
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.mux.ServeHTTP(w, r) }

func (s *Server) handle(w http.ResponseWriter, r *http.Request) {
	at := location{r.PathValue("namespace"), r.PathValue("resource"), r.PathValue("name")}
	if at.resource == "" {
		at.resource = "namespaces"
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	w.Header().Set("Content-Type", "application/json")

	verb := verbOf(r, at)
	answer, failed := s.execute(r, verb, at, body)
	switch {
	case failed != nil:
		w.WriteHeader(failed.Code)
		_ = json.NewEncoder(w).Encode(failed) // the client may have gone
	case verb == "watch":
		at.name = strings.TrimPrefix(r.URL.Query().Get("fieldSelector"), "metadata.name=")
		s.watch(w, r, at)
	default:
		_, _ = w.Write(answer)
	}
}

func verbOf(r *http.Request, at location) string {
	switch {
	case r.Method == http.MethodPost:
		return "create"
	case r.Method == http.MethodPut:
		return "update"
	case r.Method != http.MethodGet:
		return strings.ToLower(r.Method)
	case r.URL.Query().Has("watch"):
		return "watch"
	case at.name == "":
		return "list"
	}
	return "get"
}

func (s *Server) execute(r *http.Request, verb string, at location, body []byte) ([]byte, *status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Context().Err() != nil {
		return nil, failure(http.StatusGatewayTimeout, "the client has abandoned the request")
	}
	if failed := s.authorize(r, verb, at); failed != nil {
		return nil, failed
	}
	switch verb {
	case "watch":
		return nil, nil
	case "list":
		return s.list(at, r.URL.Query().Get("labelSelector")), nil
	case "create":
		return s.create(at, body)
	}

	current, ok := s.objects[at]
	if !ok {
		return nil, notFound(at)
	}
	switch verb {
	case "update":
		return s.update(at, body)
	case "patch":
		patched, err := applyPatch(r.Header.Get("Content-Type"), current, body)
		if err != nil {
			return nil, failure(http.StatusUnprocessableEntity, "the server rejected our request")
		}
		return s.update(at, patched)
	case "delete":
		s.version++
		delete(s.objects, at)
		s.notify(event{at, "DELETED", current})
	}
	return current, nil
}

func (s *Server) authorize(r *http.Request, verb string, at location) *status {
	user := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	if user == "admin" {
		return nil
	}
	for _, rule := range decode(s.objects[location{at.namespace, "roles", user}]).Rules {
		allowsVerb := slices.Contains(rule.Verbs, verb) || slices.Contains(rule.Verbs, "*")
		if allowsVerb && slices.Contains(rule.Resources, at.resource) {
			return nil
		}
	}
	return failure(http.StatusForbidden, "%s is forbidden: User %q cannot %s resource %q in the namespace %q",
		at.resource, user, verb, at.resource, at.namespace)
}

func applyPatch(contentType string, current, body []byte) ([]byte, error) {
	if contentType != "application/json-patch+json" {
		return jsonpatch.MergePatch(current, body)
	}
	patch, err := jsonpatch.DecodePatch(body)
	if err != nil {
		return nil, err
	}
	return patch.Apply(current)
}

func decode(object []byte) fields {
	var f fields
	_ = json.Unmarshal(object, &f) // store has rejected what isn't JSON
	return f
}

// list returns the objects that have all labels of a selector such as "a=1,b=2".
func (s *Server) list(at location, selector string) []byte {
	items := []json.RawMessage{}
	byName := func(a, b location) int { return strings.Compare(a.name, b.name) }
	for _, other := range slices.SortedFunc(maps.Keys(s.objects), byName) {
		if other.namespace != at.namespace || other.resource != at.resource {
			continue
		}
		labels := decode(s.objects[other]).Metadata.Labels
		differs := func(term string) bool {
			label, value, _ := strings.Cut(term, "=")
			return labels[label] != value
		}
		if !slices.ContainsFunc(strings.Split(selector, ","), differs) {
			items = append(items, s.objects[other])
		}
	}
	list, _ := json.Marshal(map[string]any{"items": items}) // the items are valid JSON
	return list
}

func (s *Server) create(at location, object []byte) ([]byte, *status) {
	namespace := location{resource: "namespaces", name: at.namespace}
	if at.namespace != "" && s.objects[namespace] == nil {
		return nil, notFound(namespace)
	}
	at.name = decode(object).Metadata.Name
	if s.objects[at] != nil {
		return nil, failure(http.StatusConflict, "%s %q already exists", at.resource, at.name)
	}
	return s.store(at, "ADDED", uuid.New().String(), object)
}

func (s *Server) update(at location, object []byte) ([]byte, *status) {
	current := decode(s.objects[at]).Metadata
	if v := decode(object).Metadata.ResourceVersion; v != "" && v != current.ResourceVersion {
		return nil, failure(http.StatusConflict, "%s %q: the object has been modified", at.resource, at.name)
	}
	return s.store(at, "MODIFIED", current.UID, object)
}

// store validates an object and stores it with the next resourceVersion.
func (s *Server) store(at location, eventType, uid string, object []byte) ([]byte, *status) {
	var all map[string]any
	err := json.Unmarshal(object, &all)
	metadata, ok := all["metadata"].(map[string]any)
	if err != nil || !ok {
		return nil, failure(http.StatusBadRequest, "the body is no object with metadata")
	}
	f := decode(object)
	if size(f.Metadata.Annotations) > maxAnnotations {
		return nil, invalid(at, fmt.Sprintf("metadata.annotations: Too long: more than %d bytes", maxAnnotations))
	}
	if size(f.Data) > maxData {
		return nil, invalid(at, fmt.Sprintf("[]: Too long: more than %d bytes", maxData))
	}
	for name := range f.Data {
		if !fieldName.MatchString(name) {
			return nil, invalid(at, fmt.Sprintf("data[%s]: not a valid config key", name))
		}
	}

	if len(f.Data) == 0 {
		delete(all, "data")
	}
	if len(f.Metadata.Annotations) == 0 {
		delete(metadata, "annotations")
	}
	s.version += 3 // other objects of a real server use up versions too
	metadata["name"] = at.name
	metadata["uid"] = uid
	metadata["resourceVersion"] = strconv.FormatInt(s.version, 10)
	stored, _ := json.Marshal(all) // it was decoded from JSON
	s.objects[at] = stored
	s.notify(event{at, eventType, stored})
	return stored, nil
}

func size(fields map[string]string) int {
	n := 0
	for name, value := range fields {
		n += len(name) + len(value)
	}
	return n
}

func (s *Server) notify(e event) {
	s.events = append(s.events, e)
	close(s.changed)
	s.changed = make(chan struct{})
}

// watch streams the current state of one object, and then its changes.
func (s *Server) watch(w http.ResponseWriter, r *http.Request, at location) {
	var pending []event
	s.mu.Lock()
	if current, ok := s.objects[at]; ok {
		pending = append(pending, event{at, "ADDED", current})
	}
	next := len(s.events)
	changed := s.changed
	s.mu.Unlock()

	for out := json.NewEncoder(w); ; {
		for _, e := range pending {
			if e.at == at && out.Encode(e) != nil {
				return
			}
		}
		if http.NewResponseController(w).Flush() != nil {
			return
		}
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
		s.mu.Lock()
		pending = s.events[next:]
		next = len(s.events)
		changed = s.changed
		s.mu.Unlock()
	}
}

// Backup returns a function that restores all objects and the resourceVersion to what they are
// now, as a restore of etcd does. Watches get no event of that.
func (s *Server) Backup() (restore func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	objects := maps.Clone(s.objects)
	version := s.version
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.objects = maps.Clone(objects)
		s.version = version
	}
}
