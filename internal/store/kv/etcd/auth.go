package etcd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"stolon/internal/log"
	"stolon/internal/store/kv"
)

// loginRetryInterval is how long a rejected password is not tried again. Each attempt costs etcd a tenth of a second,
// and every watch of every process would make one.
const loginRetryInterval = 3 * time.Second

// login holds the credentials of an etcd user, and the token that each member has issued for them. Tokens expire, and a
// member forgets them when it restarts.
//
// clientv3 can do this too, but it authenticates when it is created, so that no process could start while etcd is down.
// It also never rereads the password, and doesn't renew the token for the streams that this package opens.
type login struct {
	user          string
	password      kv.Password
	tokenRequests []chan struct{} // by member; a semaphore for its authentication

	mu           sync.Mutex
	tokens       map[int]string // by member; "" if authentication is disabled
	lastAccepted log.Secret
	// refusal is etcd's last rejection of refusedPasswords.
	refusal          error
	refusedPasswords [2]log.Secret
	refusedAt        time.Time
}

// newLogin returns nil if there is no user. It reads the password, so that a mistake is reported when the process
// starts.
func newLogin(user string, password kv.Password, members int) (*login, error) {
	if err := password.Check(user); err != nil {
		return nil, err
	}
	if user == "" {
		return nil, nil
	}
	if _, err := password.Read(); err != nil {
		return nil, err
	}
	l := &login{user: user, password: password, tokens: map[int]string{}}
	for range members {
		l.tokenRequests = append(l.tokenRequests, make(chan struct{}, 1))
	}
	return l, nil
}

// notSentError reports why a request was not sent: there is no token for it.
type notSentError struct{ error }

func (e *notSentError) Unwrap() error { return e.error }

// requestWithToken sends a request to a member with its token. If the token is rejected, which means that nothing was
// applied, it gets a new one and repeats the request. l is nil without a user; a client that is authenticated by its
// certificate can also be rejected while users are changed.
func (l *login) requestWithToken(
	ctx context.Context, member int, c *clientv3.Client, do func(context.Context) error,
) error {
	for again := false; ; again = true {
		token, err := l.token(ctx, member, c)
		if err != nil {
			return &notSentError{err}
		}
		err = rpctypes.Error(do(withToken(ctx, token)))
		if !isTokenRefused(err) {
			return err
		}
		l.forgetToken(member, token)
		if again {
			return err
		}
	}
}

// withToken returns ctx with the token for requests that are sent under it.
func withToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
}

// isTokenRefused reports whether etcd has rejected the request for lack of a valid token. A request has none if
// authentication was enabled in the meantime.
func isTokenRefused(err error) bool {
	return errors.Is(err, rpctypes.ErrInvalidAuthToken) || errors.Is(err, rpctypes.ErrAuthOldRevision) ||
		errors.Is(err, rpctypes.ErrUserEmpty)
}

// token returns the token for the member, or "" if authentication is disabled. Only one goroutine at a time
// authenticates with a member; the others wait for it.
func (l *login) token(ctx context.Context, member int, c *clientv3.Client) (string, error) {
	if l == nil {
		return "", nil
	}
	if token, ok := l.knownToken(member); ok {
		return token, nil
	}

	select {
	case l.tokenRequests[member] <- struct{}{}:
		defer func() { <-l.tokenRequests[member] }()
	case <-ctx.Done():
		return "", ctx.Err()
	}
	if token, ok := l.knownToken(member); ok {
		return token, nil
	}

	token, err := l.authenticate(ctx, c)
	if err != nil && !errors.Is(err, rpctypes.ErrAuthNotEnabled) {
		return "", err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tokens[member] = token
	return token, nil
}

func (l *login) knownToken(member int) (token string, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	token, ok = l.tokens[member]
	return token, ok
}

// forgetToken removes the member's token if it is still this one.
func (l *login) forgetToken(member int, token string) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tokens[member] == token {
		delete(l.tokens, member)
	}
}

// authenticate gets a token for the present password or, failing that, for the one that
// was accepted last: when a password is changed, the file and etcd don't change at the
// same moment.
func (l *login) authenticate(ctx context.Context, c *clientv3.Client) (string, error) {
	passwords, err := l.passwordsToTry()
	if err != nil {
		return "", err
	}

	var refusal error
	for _, p := range passwords {
		if p == "" {
			continue
		}
		resp, err := c.Authenticate(ctx, l.user, string(p))
		err = rpctypes.Error(err)
		if errors.Is(err, rpctypes.ErrAuthFailed) {
			const format = "etcd refuses user %q with the password given; check --store-username and %s"
			refusal = &passwordRefusedError{text: fmt.Sprintf(format, l.user, l.password.Source()), cause: err}
			continue
		}
		if err != nil {
			return "", err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.lastAccepted, l.refusal = p, nil
		return resp.Token, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refusal = refusal
	l.refusedPasswords = passwords
	l.refusedAt = time.Now()
	return "", refusal
}

// passwordsToTry returns the present password and the one accepted last if that
// differs, or the last refusal if the same passwords were refused a moment ago.
func (l *login) passwordsToTry() (passwords [2]log.Secret, err error) {
	passwords[0], err = l.password.Read()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastAccepted != passwords[0] {
		passwords[1] = l.lastAccepted
	}
	switch {
	case err != nil && l.lastAccepted == "":
		return passwords, err
	case l.refusal != nil && l.refusedPasswords == passwords && time.Since(l.refusedAt) < loginRetryInterval:
		return passwords, l.refusal
	}
	return passwords, nil
}

// passwordRefusedError is etcd's refusal of a password.
type passwordRefusedError struct {
	text  string
	cause error
}

func (e *passwordRefusedError) Error() string { return e.text }
func (e *passwordRefusedError) Unwrap() error { return e.cause }
