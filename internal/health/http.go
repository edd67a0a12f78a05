package health

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"
)

// A Question is what can be asked of a daemon, by the path of its answer.
type Question string

const (
	Alive Question = "/healthz" // do all its loops go on?
	Ready Question = "/readyz"  // and can it do its work?
)

// answerLimit is how long a daemon has to answer Ask.
const answerLimit = 5 * time.Second

// Serve answers the questions on mux: status 200 is yes, 503 is no, and the text
// says why.
func (h *Health) Serve(mux *http.ServeMux) {
	answer := func(q Question, no func() string) {
		// By whatever method: HAProxy asks by OPTIONS unless told otherwise.
		mux.HandleFunc(string(q), func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			w.Header().Set("Cache-Control", "no-store")
			if why := no(); why != "" {
				w.WriteHeader(http.StatusServiceUnavailable)
				fmt.Fprintln(w, why)
				return
			}
			fmt.Fprintln(w, "ok")
		})
	}
	answer(Alive, h.stalledLoops)
	answer(Ready, func() string {
		if why := h.stalledLoops(); why != "" {
			return why
		}
		if what := h.Waiting(); what != "" {
			return "not ready: " + what
		}
		return ""
	})
}

func (h *Health) stalledLoops() string {
	if names := h.Stalled(); len(names) > 0 {
		return "stands still: " + strings.Join(names, ", ")
	}
	return ""
}

// Ask asks the daemon that serves its metrics at address, as that was given to it.
// The error says what is wrong with it, nil that the answer is yes. If the port requires TLS or a
// password, Ask continues with AskLocal.
func Ask(ctx context.Context, address string, q Question) error {
	err := query(ctx, address, q, new(net.Dialer).DialContext)
	if !errors.Is(err, errProtected) {
		return err
	}
	if err := AskLocal(ctx, address, q); !errors.As(err, new(*net.OpError)) {
		return err
	}
	return fmt.Errorf("%w: run the check on the daemon's machine, with the address written as for the daemon", err)
}

// errProtected is the answer of a port that has a web configuration.
var errProtected = errors.New("the port requires TLS or a password")

// ListenLocal opens the socket that AskLocal connects to, for the daemon whose HTTP port is at
// address. It is an abstract Unix socket: like a loopback address it can be reached only from the
// same network namespace, and it needs no writable directory.
func ListenLocal(ctx context.Context, address string) (net.Listener, error) {
	address, err := reach(address)
	if err != nil {
		return nil, err
	}
	return new(net.ListenConfig).Listen(ctx, "unix", localSocket(address))
}

// AskLocal is Ask for a daemon that has called ListenLocal.
func AskLocal(ctx context.Context, address string, q Question) error {
	return query(ctx, address, q, func(ctx context.Context, _, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", localSocket(address))
	})
}

// localSocket returns the name of the socket for an address that reach has returned. A host name
// may be longer than a socket's name, so it is hashed.
func localSocket(address string) string {
	return fmt.Sprintf("@stolon-health-%.8x", sha256.Sum256([]byte(address)))
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func query(ctx context.Context, address string, q Question, dial dialFunc) error {
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	address, err := reach(address)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+string(q), nil)
	if err != nil {
		return err
	}
	// No proxy of the environment lies between a daemon and itself.
	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}).Do(req)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s does not answer within %s", address, answerLimit)
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<16))
	switch {
	case err != nil:
		return fmt.Errorf("read the answer of %s: %w", address, err)
	case resp.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s has no %s: is it the address of a stolon daemon of this version?", address, q)
	case resp.StatusCode == http.StatusBadRequest || resp.StatusCode == http.StatusUnauthorized:
		return errProtected
	case resp.StatusCode != http.StatusOK:
		return errors.New(strings.TrimSpace(string(body)))
	}
	return nil
}

// reach is where the same machine reaches who listens on address.
func reach(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "" || err == nil && ip == netip.IPv4Unspecified():
		host = "127.0.0.1"
	case err == nil && ip == netip.IPv6Unspecified():
		host = "::1"
	}
	return net.JoinHostPort(host, port), nil
}
