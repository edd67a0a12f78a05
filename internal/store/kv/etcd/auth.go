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
	"stolon/internal/store/kv/connconfig"
)

// retryLogin is how long a refused password isn't tried again. etcd works for
// a tenth of a second on each try, and all watches of all processes would ask.
const retryLogin = 3 * time.Second

// login is a user of etcd, and the tokens that each member gave for its password. A
// member forgets its tokens after a time and when it restarts.
//
// etcd's own client does this too. But it asks for the first token when it is created,
// so that no process could start while etcd is away; it keeps the first password; and
// it renews no token for the streams that are opened here by hand.
type login struct {
	user          string
	password      connconfig.Password
	tokenRequests []chan struct{} // holds a value while that member is asked for a token

	mu           sync.Mutex
	tokens       map[int64]string // by member; "" where etcd asks for no user
	lastAccepted log.Secret
	// refusal is what etcd said to these passwords, at that time.
	refusal          error
	refusedPasswords [2]log.Secret
	refusedAt        time.Time
}

// newLogin reads the password and returns its error, so that a mistake shows when the
// process starts.
func newLogin(user string, password connconfig.Password, members int) (*login, error) {
	if err := password.Check(user); err != nil {
		return nil, err
	}
	if user == "" {
		return nil, nil
	}
	if _, err := password.Read(); err != nil {
		return nil, err
	}
	l := &login{user: user, password: password, tokens: map[int64]string{}}
	for range members {
		l.tokenRequests = append(l.tokenRequests, make(chan struct{}, 1))
	}
	return l, nil
}

// notSentError reports why a request was not sent: there is no token for it.
type notSentError struct{ error }

func (e *notSentError) Unwrap() error { return e.error }

// requestWithToken sends a request to a member with a token. If the member no longer
// knows the token, it gets a new one and sends the request again: such a refusal means
// that nothing was done. l is nil without a user; a client that is known by its
// certificate can be refused, too, while users change.
func (l *login) requestWithToken(ctx context.Context, member int64, c *clientv3.Client, request func(context.Context, *clientv3.Client) error) error {
	for again := false; ; again = true {
		token, err := l.token(ctx, member, c)
		if err != nil {
			return &notSentError{err}
		}
		err = rpctypes.Error(request(withToken(ctx, token), c))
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

// isTokenRefused reports whether etcd refused the request for want of a valid token. A
// request has none when etcd has begun to ask for users in the meantime.
func isTokenRefused(err error) bool {
	return errors.Is(err, rpctypes.ErrInvalidAuthToken) || errors.Is(err, rpctypes.ErrAuthOldRevision) || errors.Is(err, rpctypes.ErrUserEmpty)
}

// token returns the token for the member, "" where etcd asks for no user. Only one
// goroutine at a time asks a member for a token; the others wait for it.
func (l *login) token(ctx context.Context, member int64, c *clientv3.Client) (string, error) {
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

func (l *login) knownToken(member int64) (token string, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	token, ok = l.tokens[member]
	return token, ok
}

// forgetToken removes the member's token if it is still this one.
func (l *login) forgetToken(member int64, token string) {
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
			refusal = &passwordRefusedError{fmt.Sprintf("etcd refuses user %q with the password given; check --store-username and %s", l.user, l.password.Source()), err}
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
	l.refusal, l.refusedPasswords, l.refusedAt = refusal, passwords, time.Now()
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
	case l.refusal != nil && l.refusedPasswords == passwords && time.Since(l.refusedAt) < retryLogin:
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
