package pipeline

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

// Pairs of messages are up to 30 records apart, and runs are killed at random while they wait for
// each other. In the end the output has each pair.
// TestAJoinIsRepeatedWhileAnEarlierMessageWaits pins that it may have more.
func TestMessagesThatWaitForOthersSurviveKilledRuns(t *testing.T) {
	t.Parallel()
	registry := connectors.NewRegistry([]connectors.Type{static.Type(), null.Type()}, middleware.Types())
	spec, err := route.DecodeRoute("r", "input: {static: x, middlewares: [{weak_join: {group_by: pair, expected_count: 2, timeout_ms: 60000}}]}\n", registry)
	if err != nil {
		t.Fatal(err)
	}

	stages, err := registry.Stages(spec, spec.Input.Middlewares, nil, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	for _, kind := range []string{tx, state, plain} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(40) {
				bubbleOf(t, func(t *testing.T, w *world) {
					r := rand.New(rand.NewPCG(seed, 0))
					pairs := randomPairs(r, 200)
					joinUntilTheEnd(t, w, kind, stages[0], pairs, r)
					found := strings.Join(w.content(), " ")
					for first, pair := range pairs {
						for second := first + 1; second < len(pairs); second++ {
							if pairs[second] == pair && !strings.Contains(found, "["+strconv.Itoa(first)+","+strconv.Itoa(second)+"]") {
								t.Errorf("%s, seed %d: records %d and %d are not joined", kind, seed, first, second)
							}
						}
					}
				})
			}
		})
	}
}

// randomPairs gives each of n records the number of its pair.
func randomPairs(r *rand.Rand, n int) []int {
	pairs := make([]int, n)
	for i := range pairs {
		pairs[i] = i / 2
	}

	for i := range pairs {
		j := min(n-1, i+r.IntN(30))
		pairs[i], pairs[j] = pairs[j], pairs[i]
	}

	return pairs
}

func joinUntilTheEnd(t *testing.T, w *world, kind string, stage connectors.Stage, pairs []int, r *rand.Rand) {
	total := int64(len(pairs))
	w.spec.CheckpointInterval = time.Duration(1 + r.Int64N(int64(time.Second)))
	for runs := 0; ; runs++ {
		l := w.claim(kind)
		m, err := stage.Open(t.Context(), l.cfg.Claim)
		if err != nil {
			t.Fatal(err)
		}

		l.cfg.Middlewares = [][]connectors.Middleware{{m}}
		source := &scriptedReader{}
		for from := l.from(); from < total; {
			first, end := from, min(from+1+r.Int64N(10), total)
			delay := time.Duration(1 + r.Int64N(int64(200*time.Millisecond)))
			source.steps = append(source.steps, func(ctx context.Context) (*message.Batch, error) {
				if err := pause(ctx, delay); err != nil {
					return nil, err
				}

				b := batch(first, end)
				for i := range b.Len() {
					b.PutMeta(i, "pair", strconv.AppendInt(nil, int64(pairs[b.Msg(i).Ordinal]), 10))
				}

				return b, nil
			})
			from = end
		}

		ctx, kill := context.WithCancelCause(t.Context())
		if runs < 20 {
			time.AfterFunc(time.Duration(1+r.Int64N(int64(4*time.Second))), func() { kill(errors.New("killed")) })
		}

		_, err = l.run(ctx, source)
		kill(nil)
		if at, _ := w.record().Position.Number(); err == nil && at == total {
			return
		}

		if runs > 30 {
			t.Fatalf("it comes to no end: %v", err)
		}
	}
}

// settling and waiting are middlewares that need positions.
type settling struct{ each }

func (settling) Settle(context.Context, message.Position) error { return nil }

type waiting struct{ each }

func (waiting) Due() time.Time { return time.Time{} }
func (waiting) Expire()        {}
func (waiting) Held() int      { return 0 }

// Hazard: a caller is told that its message is written, while it waits in memory for others.
func TestCallsWithoutPositionsNeedMiddlewaresWithoutMemory(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		middleware connectors.Middleware
		want       bool
	}{{each{}, true}, {settling{}, false}, {waiting{}, false}} {
		r := &run{Config: Config{Reader: &server{}, Writer: slowEcho{}, Middlewares: [][]connectors.Middleware{{c.middleware}}}}
		if _, direct := r.directServer(); direct != c.want {
			t.Errorf("%T: served directly: %v", c.middleware, direct)
		}
	}
}
