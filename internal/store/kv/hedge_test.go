package kv

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/mono"
)

var errNoLeader = errors.New("no leader")

func newHedger(endpoints int) *Hedger {
	return &Hedger{Endpoints: endpoints, Timeout: 5 * time.Second, Classify: func(err error) Failure {
		switch {
		case errors.Is(err, ErrConflict):
			return Refused
		case errors.Is(err, errNoLeader):
			return NotApplied
		}
		return Permanent
	}}
}

// A reply is how a member treats an attempt.
type reply struct {
	after time.Duration
	err   error
}

func silent() reply { return reply{after: time.Hour} }

type hedgeOutcome struct {
	took     time.Duration
	attempts int
	lost     bool
	err      error
}

// write makes one request. member is called with the time since its start.
func write(t *testing.T, h *Hedger, member func(Attempt, time.Duration) reply) hedgeOutcome {
	var attempts atomic.Int64
	start := time.Now()
	_, lost, err := Hedge(t.Context(), h, Write, func(ctx context.Context, a Attempt) (struct{}, error) {
		attempts.Add(1)
		r := member(a, time.Since(start))
		mono.Sleep(ctx, r.after)
		return struct{}{}, r.err
	})
	return hedgeOutcome{time.Since(start), int(attempts.Load()), lost, err}
}

func TestSilentMemberCostsOneHedgeDelayOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, overtaken := newHedger(3), 0
		h.Overtaken = func() { overtaken++ }
		member := func(a Attempt, _ time.Duration) reply {
			if a.Endpoint == 0 {
				return silent()
			}
			return reply{}
		}
		for _, want := range []hedgeOutcome{{took: HedgeDelay, attempts: 2, lost: true}, {attempts: 1}} {
			if got := write(t, h, member); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
		if overtaken != 1 {
			t.Errorf("Overtaken was called %d times, want once", overtaken)
		}
	})
}

// Until the election has ended, the live members forward requests to the dead leader, or reject them.
func TestRequestSucceedsSoonAfterElection(t *testing.T) {
	for _, meanwhile := range []reply{silent(), {err: errNoLeader}} {
		for elected := time.Duration(0); elected <= 2*time.Second; elected += 130 * time.Millisecond {
			synctest.Test(t, func(t *testing.T) {
				got := write(t, newHedger(3), func(a Attempt, at time.Duration) reply {
					switch {
					case a.Endpoint == 0:
						return silent()
					case at < elected:
						return meanwhile
					}
					return reply{}
				})
				if limit := elected + 3*HedgeDelay; got.err != nil || got.took > limit {
					t.Errorf("elected after %s: got %+v, want success within %s", elected, got, limit)
				}
			})
		}
	}
}

func TestSlowStoreGetsEachRequestOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latency = 2 * time.Second
		h := newHedger(3)
		slow := func(Attempt, time.Duration) reply { return reply{after: latency} }
		if got := write(t, h, slow); got.err != nil || got.took != latency {
			t.Errorf("first request: got %+v, want success after %s", got, latency)
		}
		if got, want := write(t, h, slow), (hedgeOutcome{took: latency, attempts: 1}); got != want {
			t.Errorf("second request: got %+v, want %+v", got, want)
		}
	})
}

func TestShortRequestIsRepeatedAfterStoreWasSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHedger(3)
		write(t, h, func(Attempt, time.Duration) reply { return reply{after: 2 * time.Second} })

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, _, err := Hedge(ctx, h, Write, func(ctx context.Context, a Attempt) (struct{}, error) {
			if !a.Repeated {
				<-ctx.Done()
			}
			return struct{}{}, nil
		})
		if err != nil {
			t.Errorf("got %v, want the answer of the second member", err)
		}
	})
}

// Behind a broken link, one member can't be reached and another has lost the leader.
func TestRequestReachesEachMemberAfterStoreWasSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHedger(3)
		write(t, h, func(Attempt, time.Duration) reply { return reply{after: 2 * time.Second} })

		got := write(t, h, func(a Attempt, _ time.Duration) reply {
			if a.Endpoint != 2 {
				return silent()
			}
			return reply{}
		})
		if want := h.Timeout/2 + HedgeDelay; got.err != nil || got.took != want {
			t.Errorf("got %+v, want the answer of the third member after %s", got, want)
		}
	})
}

// If all members were asked, a timeout says nothing against the one that answered last.
func TestTimeoutKeepsMemberThatAnsweredLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHedger(3)
		onlyThird := func(a Attempt, _ time.Duration) reply {
			if a.Endpoint != 2 {
				return silent()
			}
			return reply{}
		}
		write(t, h, onlyThird)
		got := write(t, h, func(Attempt, time.Duration) reply { return silent() })
		if got.err == nil || got.attempts < h.Endpoints {
			t.Fatalf("got %+v, want a timeout after an attempt on each member", got)
		}

		if got, want := write(t, h, onlyThird), (hedgeOutcome{attempts: 1}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func TestRequestsTooShortForRepetitionReachEachMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHedger(3)
		h.Timeout = HedgeDelay / 2
		for endpoint := range h.Endpoints {
			got := write(t, h, func(a Attempt, _ time.Duration) reply {
				if a.Endpoint != endpoint {
					t.Errorf("got endpoint %d, want %d", a.Endpoint, endpoint)
				}
				return silent()
			})
			if got.attempts != 1 || got.err == nil {
				t.Fatalf("got %+v, want one unanswered attempt", got)
			}
		}
	})
}

// The other members are so slow that only a first attempt has time for an answer.
func TestSecondTimeoutLeavesSilentMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHedger(3)
		slow := reply{after: 3 * time.Second}
		write(t, h, func(Attempt, time.Duration) reply { return slow })

		for i, wantAnswer := range []bool{false, false, true} {
			got := write(t, h, func(a Attempt, _ time.Duration) reply {
				if a.Endpoint == 0 {
					return silent()
				}
				return slow
			})
			if answered := got.err == nil; answered != wantAnswer {
				t.Errorf("request %d: got %+v, want an answer: %t", i, got, wantAnswer)
			}
		}
	})
}

func TestUrgentRequestReachesEachMemberAfterStoreWasSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHedger(3)
		write(t, h, func(Attempt, time.Duration) reply { return reply{after: 2 * time.Second} })

		start := time.Now()
		_, _, err := Hedge(WithUrgency(t.Context()), h, Write, func(ctx context.Context, a Attempt) (struct{}, error) {
			if a.Endpoint != 2 {
				<-ctx.Done()
			}
			return struct{}{}, nil
		})
		if got, want := time.Since(start), 2*HedgeDelay; err != nil || got != want {
			t.Errorf("got %v after %s, want the answer of the third member after %s", err, got, want)
		}
	})
}

func TestAttemptsSlowDownDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHedger(3)
		h.Timeout += RetryInterval / 2 // an attempt at the very deadline may count as lost
		var got hedgeOutcome
		for range 5 {
			got = write(t, h, func(Attempt, time.Duration) reply { return silent() })
		}
		if !errors.Is(got.err, context.DeadlineExceeded) || got.took != h.Timeout || got.attempts > 3 {
			t.Errorf("got %+v, want a timeout after at most 3 attempts", got)
		}

		got = write(t, h, func(Attempt, time.Duration) reply { return reply{err: errNoLeader} })
		unanswered, ok := errors.AsType[*UnansweredError](got.err)
		if !ok || !errors.Is(unanswered.Cause, errNoLeader) {
			t.Errorf("got %v, want a timeout with its cause", got.err)
		}
		if most := 3 * int(1+h.Timeout/RetryInterval); got.attempts > most || got.lost {
			t.Errorf("got %+v, want at most %d attempts, none of them lost", got, most)
		}
	})
}

// The second attempt is refused. That is a conflict only if the first one has had no effect (protocol.md C7).
func TestRefusalWaitsForEarlierAttempt(t *testing.T) {
	const soon = HedgeDelay + 50*time.Millisecond
	for name, tt := range map[string]struct {
		first reply
		want  hedgeOutcome
	}{
		"applied": {reply{after: soon}, hedgeOutcome{took: soon, attempts: 2}},
		"refused": {reply{soon, ErrConflict}, hedgeOutcome{took: soon, attempts: 2, err: ErrConflict}},
		"silent":  {silent(), hedgeOutcome{took: 2 * HedgeDelay, attempts: 2, lost: true, err: ErrConflict}},
	} {
		synctest.Test(t, func(t *testing.T) {
			got := write(t, newHedger(2), func(a Attempt, _ time.Duration) reply {
				if a.Repeated {
					return reply{err: ErrConflict}
				}
				return tt.first
			})
			if got != tt.want {
				t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
			}
		})
	}
}
