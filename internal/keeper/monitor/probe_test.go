package monitor

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/mono"
)

// answer is how a server responds to a connection.
type answer struct {
	after time.Duration
	err   error
}

// probedServer is a Client that counts its connections.
type probedServer struct {
	Client
	login, connect answer
	connections    atomic.Int64
}

func (s *probedServer) CheckLogin(ctx context.Context) error      { return s.respond(ctx, s.login) }
func (s *probedServer) ProbeConnection(ctx context.Context) error { return s.respond(ctx, s.connect) }

func (s *probedServer) respond(ctx context.Context, a answer) error {
	s.connections.Add(1)
	if !mono.Sleep(ctx, a.after) {
		return ctx.Err()
	}
	return a.err
}

func TestSecondConnectionIsOpenedOnlyIfTheLoginFailsOrIsSlow(t *testing.T) {
	failure, timeout := errors.New("failure"), context.DeadlineExceeded
	hangs, fails := answer{after: time.Hour}, answer{err: failure}
	for name, tt := range map[string]struct {
		login, connect         answer
		wantLogin, wantConnect error
		wantConnections        int64
		wantDuration           time.Duration
	}{
		"healthy":          {answer{}, answer{}, nil, nil, 1, 0},
		"slow login":       {answer{after: time.Second}, answer{}, nil, nil, 2, time.Second},
		"rejected login":   {fails, answer{}, failure, nil, 2, 0},
		"login hangs":      {hangs, answer{}, timeout, nil, 2, minProbeTimeout},
		"fork fails":       {fails, fails, nil, failure, 2, 0},
		"postmaster hangs": {hangs, hangs, nil, timeout, 2, minProbeTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), minProbeTimeout)
				defer cancel()
				server, start := &probedServer{login: tt.login, connect: tt.connect}, time.Now()

				loginErr, connectErr := logInOrConnect(ctx, server)
				if !errors.Is(connectErr, tt.wantConnect) || (connectErr == nil && !errors.Is(loginErr, tt.wantLogin)) {
					t.Errorf("errors = %v, %v; want %v, %v", loginErr, connectErr, tt.wantLogin, tt.wantConnect)
				}
				if n, d := server.connections.Load(), time.Since(start); n != tt.wantConnections || d != tt.wantDuration {
					t.Errorf("%d connections in %s, want %d in %s", n, d, tt.wantConnections, tt.wantDuration)
				}
			})
		})
	}
}
