package kubernetes

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"

	"stolon/internal/store/kv"
)

// A client sends requests for the core resources of one namespace. It uses client-go's RESTClient, because the typed
// clients would add 18 MB to each program.
type client struct {
	rest      *rest.RESTClient
	server    string // URL without a trailing slash
	namespace string
	timeout   time.Duration
	hedger    kv.Hedger
	plugin    *credentialPlugin // nil unless the kubeconfig has one

	// streams are the watch requests. They are interrupted when an attempt gets no answer but a later one does.
	streams kv.Interrupter
}

func newClient(config *rest.Config, namespace string, timeout time.Duration) (*client, error) {
	config.UserAgent = "stolon"
	// With HTTP/2 all requests would share a connection that hangs.
	config.NextProtos = []string{"http/1.1"}
	config.DisableCompression = true
	config.QPS = -1 // a rate limit would delay heartbeats
	config.WarningHandler = rest.NoWarnings{}
	scheme := runtime.NewScheme() // only for the Status of a failure
	metav1.AddToGroupVersion(scheme, metav1.Unversioned)
	config.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()

	server, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, fmt.Errorf("address of the Kubernetes API server: %w", err)
	}
	transport, err := rest.TransportFor(config)
	if err != nil {
		return nil, fmt.Errorf("credentials for the Kubernetes API server: %w", err)
	}

	c := &client{server: strings.TrimSuffix(server.String(), "/"), namespace: namespace, timeout: timeout}
	c.hedger = kv.Hedger{Endpoints: 1, Timeout: timeout, Classify: classify, Overtaken: c.streams.Interrupt}
	if config.ExecProvider != nil {
		c.plugin = &credentialPlugin{command: config.ExecProvider.Command, transport: transport, server: server}
		c.plugin.awaitFirstLogin()
		transport = c.plugin
	}
	c.rest, err = rest.UnversionedRESTClientForConfigAndClient(config, &http.Client{Transport: transport})
	return c, err
}

// A request is one call of the API.
type request struct {
	verb     string // as in a Role: get, list, watch, create or patch
	resource string // such as "pods"; "" is the namespace itself
	name     string
	query    url.Values
	body     any // an object to create, or a JSON Patch
}

func (r request) String() string { return strings.TrimSpace(r.verb + " " + r.resource + " " + r.name) }

// A statusError is an answer that reports a failure.
type statusError struct {
	code    int
	message string
	details metav1.StatusDetails
	// fromAPI is false if the answer had no Status, as that of a load balancer or of the API server's rate limit.
	fromAPI bool
}

func (e *statusError) Error() string { return fmt.Sprintf("%s (HTTP status %d)", e.message, e.code) }

// RetryAfter implements kv.Throttled.
func (e *statusError) RetryAfter() time.Duration {
	return time.Duration(e.details.RetryAfterSeconds) * time.Second
}

// hasStatus reports whether err is an answer of the API server with this HTTP status.
func hasStatus(err error, code int) bool {
	status, ok := errors.AsType[*statusError](err)
	return ok && status.fromAPI && status.code == code
}

// testFailed reports whether err may mean that a "test" operation of a JSON Patch failed. The
// API server doesn't explain that, whereas it lists causes if the patched object is invalid.
func testFailed(err error) bool {
	status, ok := errors.AsType[*statusError](err)
	unexplained := ok && status.code == http.StatusUnprocessableEntity && len(status.details.Causes) == 0
	return unexplained || hasStatus(err, http.StatusConflict)
}

// do sends a request and decodes the answer into out. Within the timeout it repeats the request while it is unanswered
// or fails transiently (kv.Hedge).
//
// lost reports that an attempt may have been executed although it got no answer (protocol.md C7).
func (c *client) do(ctx context.Context, r request, out any) (lost bool, err error) {
	access := kv.Read
	if r.body != nil {
		access = kv.Write
	}
	body, lost, err := kv.Hedge(ctx, &c.hedger, access, func(ctx context.Context, a kv.Attempt) ([]byte, error) {
		if a.Repeated {
			utilnet.CloseIdleConnectionsFor(c.rest.Client.Transport) // they may be dead too
		}
		return c.receive(ctx, r)
	})

	if unanswered, ok := errors.AsType[*kv.UnansweredError](err); ok {
		return lost, c.timeoutError(r, unanswered)
	}
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return lost, fmt.Errorf("kubernetes: %s: %w", r, err)
	case err != nil:
		return lost, c.explain(r, err)
	}
	if err := json.Unmarshal(body, out); err != nil {
		return lost, fmt.Errorf("kubernetes: %s: %w; check that %s is a Kubernetes API server", r, err, c.server)
	}
	return lost, nil
}

// classify is the Classify function of a kv.Hedger.
func classify(err error) kv.Failure {
	switch {
	case testFailed(err):
		return kv.Refused
	case !isTransient(err):
		return kv.Permanent
	case neverExecuted(err):
		return kv.NotApplied
	}
	return kv.MaybeApplied
}

// receive sends a request once, and reads the whole answer.
func (c *client) receive(ctx context.Context, r request) ([]byte, error) {
	stream, err := c.send(ctx, r)
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	return io.ReadAll(stream)
}

// send sends a request once. It returns the body of a successful answer, or a *statusError.
func (c *client) send(ctx context.Context, r request) (io.ReadCloser, error) {
	req := c.rest.Get()
	switch r.verb {
	case "create":
		req = c.rest.Post().SetHeader("Content-Type", runtime.ContentTypeJSON).Body(mustMarshal(r.body))
	case "patch":
		req = c.rest.Patch(types.JSONPatchType).Body(mustMarshal(r.body))
	}
	for name := range r.query {
		req.Param(name, r.query.Get(name))
	}
	// Only kv.Hedge repeats a request, because it must know of each write that may have been applied.
	body, err := req.AbsPath("api/v1/namespaces", c.namespace, r.resource, r.name).MaxRetries(0).Stream(ctx)

	if failure, ok := errors.AsType[*apierrors.StatusError](err); ok {
		status := failure.Status()
		return nil, &statusError{
			code: int(status.Code), message: status.Message, details: *cmp.Or(status.Details, &metav1.StatusDetails{}),
			fromAPI: !apierrors.IsUnexpectedServerError(err),
		}
	}
	if failure, ok := errors.AsType[*url.Error](err); ok {
		return nil, failure.Err // without the URL
	}
	return body, err
}

// disconnect closes the idle connections and ends the watch streams.
func (c *client) disconnect() {
	utilnet.CloseIdleConnectionsFor(c.rest.Client.Transport)
	c.streams.Interrupt()
}

// isTransient reports whether another attempt may succeed.
func isTransient(err error) bool {
	if status, ok := errors.AsType[*statusError](err); ok {
		return status.code >= 500 || status.code == http.StatusTooManyRequests
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return !untrusted && !errors.Is(err, errPluginFailed)
}

// neverExecuted reports whether the failed request certainly had no effect.
func neverExecuted(err error) bool {
	if status, ok := errors.AsType[*statusError](err); ok {
		// The API server also answers 429 if its etcd timed out, but then with a Status.
		return status.code == http.StatusTooManyRequests && !status.fromAPI
	}
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// explain adds the request and the next thing to try to a permanent error.
func (c *client) explain(r request, err error) error {
	advice := ""
	status, _ := errors.AsType[*statusError](err)
	switch {
	case errors.Is(err, errPluginFailed):
		advice = "; run it by hand, or log in again"
	case status == nil:
		advice = "; check the certificate authority in the kubeconfig"
	case !status.fromAPI:
		advice = fmt.Sprintf("; check that %s is a Kubernetes API server", c.server)
	case status.code == http.StatusUnauthorized:
		advice = "; check the credentials in the kubeconfig, or the token of the service account"
	case status.code == http.StatusForbidden && strings.Contains(status.message, " cannot "+r.verb):
		advice = fmt.Sprintf("; a Role in namespace %q must allow %q on %q", c.namespace, r.verb, r.resource)
	case status.code == http.StatusNotFound && status.details.Kind == "namespaces":
		advice = "; check --kube-namespace, or the namespace in the kubeconfig"
	case status.code == http.StatusUnprocessableEntity && strings.Contains(status.message, "Too long"):
		advice = "; remove the fields and annotations that aren't stolon's, or shorten the cluster spec"
	}
	return fmt.Errorf("kubernetes: %s: %w%s", r, err, advice)
}

func (c *client) timeoutError(r request, unanswered *kv.UnansweredError) error {
	if c.plugin.isRunning() {
		const format = "the kubeconfig's credential plugin %s has not finished within %s (%s)"
		return &kv.TimeoutError{Text: fmt.Sprintf(format, c.plugin.command, unanswered.After, r)}
	}

	reason := ""
	if unanswered.Cause != nil {
		reason = ": " + unanswered.Cause.Error()
	}
	const format = "the Kubernetes API server %s does not answer within %s%s (%s)"
	return &kv.TimeoutError{Text: fmt.Sprintf(format, c.server, unanswered.After, reason, r)}
}

// mustMarshal returns the JSON of a value whose type can always be encoded.
func mustMarshal(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("kubernetes: encode: " + err.Error())
	}
	return b
}
