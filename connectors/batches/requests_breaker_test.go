package batches_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/flow/breaker"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/message"
)

// receivers answer by the key of a message: u with 503, l with a long Retry-After, h never, o with an error of the
// sender, and all others with success. A key passes after as many requests as heals says.
type receivers struct {
	breaker breaker.Breaker
	rule    *batches.Requests
	heals   map[string]int

	mu       sync.Mutex
	requests []string
}

func newReceivers(limit int) *receivers {
	r := &receivers{rule: newRequests(limit, 100), heals: map[string]int{}}
	r.breaker = breaker.Breaker{
		Limits: breaker.Limits{Attempts: 3, Time: 10 * time.Second, DownFor: time.Minute, ProbeTime: time.Second},
		Sender: r, Down: new(breaker.DownSet), Log: slog.New(slog.DiscardHandler),
	}

	return r
}

func (r *receivers) Attempt(_ context.Context, batch *message.Batch, m int, limit time.Duration, _ *message.Batch) error {
	key := string(batch.Key(m))

	r.mu.Lock()
	r.requests = append(r.requests, string(batch.Payload(m)))
	left, heals := r.heals[key]
	if heals {
		r.heals[key]--
	}

	r.mu.Unlock()

	switch {
	case heals && left <= 0:
	case key[0] == 'u':
		return breaker.Blame(connectors.Unavailable(throttle.Mark(errors.New("503")), 0))
	case key[0] == 'l':
		return breaker.Blame(connectors.Unavailable(errors.New("429"), 5*time.Minute))
	case key[0] == 'h':
		time.Sleep(limit)
		return breaker.Blame(context.DeadlineExceeded)
	case key[0] == 'o':
		return connectors.Connection(errors.New("no token"))
	}

	return nil
}

func (*receivers) AppendReceiver(dst []byte, batch *message.Batch, m int) []byte {
	return append(dst, batch.Key(m)...)
}

func (*receivers) ShowReceiver(batch *message.Batch, m int) string { return string(batch.Key(m)) }

// write sends a message for each word, whose key is the word up to a dot. It returns the first letter of each
// message's class, and the requests.
func (r *receivers) write(ctx context.Context, words string) string {
	batch := message.NewBatch()
	for m, word := range strings.Fields(words) {
		key, _, _ := strings.Cut(word, ".")
		batch.Append([]byte(word), int64(m), int64(m+1))
		batch.SetKey([]byte(key))
	}

	r.requests = nil
	err := r.rule.Write(batch, 0, batch.Len(), nil, func(m int, replies *message.Batch) error { return r.breaker.Send(ctx, batch, m, replies) })

	result := []byte(strings.Repeat(".", batch.Len()))
	if rows, ok := errors.AsType[*connectors.RowsError](err); ok {
		for _, row := range rows.Rows {
			result[row.Index] = connectors.Classify(row.Err)[0]
		}
	}

	return fmt.Sprint(string(result), " ", r.requests)
}

func (r *receivers) want(t *testing.T, words, want string, longest time.Duration) {
	t.Helper()

	began := time.Now()
	if got := r.write(t.Context(), words); !strings.HasPrefix(got, want) || time.Since(began) > longest {
		t.Errorf("%s: got %s after %v, want %s within %v", words, got, time.Since(began), want, longest)
	}
}

func TestAReceiverGetsItsAttemptsThenNothingThenOneProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReceivers(2)
		r.want(t, "u.1 u.2", "dd [u.1 u.1 u.1]", time.Second)
		r.want(t, "u.3 a u.4", "d.d [a]", 0)

		time.Sleep(time.Minute)
		r.want(t, "u.5 u.6", "dd [u.5]", 0)
		r.want(t, "u.7", "d []", 0)

		time.Sleep(time.Minute)
		r.heals["u"] = 0
		r.want(t, "u.8 u.9", ".. [u.8 u.9]", 0)

		r.heals["u"] = 2
		r.want(t, "u.10 u.11", ".. [u.10 u.10 u.10 u.11]", time.Second)
	})
}

func TestReceiversThatWaitTakeNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newReceivers(2).want(t, "u1 u2 u3 u4 u5 u6 u7 u8 a", "dddddddd.", time.Second)
	})
}

func TestTimeEndsAHangAndALongPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReceivers(2)
		r.want(t, "h.1 h.2", "dd [h.1]", 10*time.Second)
		r.want(t, "l.1 l.2", "dd [l.1]", 0)

		time.Sleep(time.Minute)
		r.want(t, "h.3 l.3 h.4", "ddd [h.3]", time.Second)
	})
}

func TestOwnTroubleMakesNoDeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReceivers(2)
		for range 5 {
			r.want(t, "o.1 o.2", "cc [o.1]", 0)
		}

		drain := make(chan struct{})
		close(drain)

		canceled, cancel := context.WithCancel(t.Context())
		cancel()

		for _, ctx := range []context.Context{canceled, throttle.WithRun(t.Context(), &throttle.Run{Drain: drain})} {
			if got := r.write(ctx, "u.1 u.2"); got != "cc [u.1]" {
				t.Errorf("at the end of a run: %s", got)
			}
		}
	})
}

func TestInAReplayNoMessageOvertakesARefusedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReceivers(2)
		r.breaker.NeverProbes, r.heals["u"] = true, 3
		r.want(t, "u.1", "d [u.1 u.1 u.1]", time.Second)

		time.Sleep(time.Hour)
		r.want(t, "u.2", "d []", 0)
	})
}

func TestTheReceiversThatAreDownHaveALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var words []string
		for n := range breaker.MaxDown + 1 {
			words = append(words, fmt.Sprint("l", n))
		}

		r := newReceivers(2)
		r.write(t.Context(), strings.Join(words, " "))

		r.breaker.NeverProbes = true
		for _, word := range words {
			r.heals[word] = 0
		}

		if r.write(t.Context(), strings.Join(words, " ")); len(r.requests) != 1 {
			t.Errorf("%d receivers were forgotten, want 1", len(r.requests))
		}
	})
}
