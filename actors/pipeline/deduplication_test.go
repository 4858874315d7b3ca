package pipeline

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

// Two partitions have many messages with the same keys, and their runs are killed at random.
// In the end each key is in the output, and only once if that is guaranteed.
// TestDeduplicationPassesAKeyAgain pins the other case.
func TestEachKeyIsWrittenOnceWhateverKillsTheRuns(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{tx, state, plain} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(30) {
				bubbleOf(t, func(t *testing.T, w *world) {
					partitions := []*keyedPartition{
						{world: w, id: "p", r: rand.New(rand.NewPCG(seed, 0))},
						{world: newWorld(t), id: "q", r: rand.New(rand.NewPCG(seed, 1))},
					}
					stage := deduplicationStage(t)
					written := map[int64]int{}
					var wg sync.WaitGroup
					for _, p := range partitions {
						wg.Go(func() { p.live(kind, stage) })
					}

					wg.Wait()
					for _, p := range partitions {
						for _, row := range p.content() {
							n, _ := strconv.ParseInt(row, 10, 64)
							written[p.keyOf(n)]++
						}
					}

					for key := range int64(keyCount) {
						if n := written[key]; n == 0 || n > 1 && kind != plain {
							t.Errorf("%s, seed %d: key %d was written %d times", kind, seed, key, n)
						}
					}
				})
			}
		})
	}
}

func deduplicationStage(t *testing.T) connectors.Stage {
	t.Helper()
	store := fmt.Sprint("keys", rand.Uint64()) // a memory store lives as long as the process
	registry := connectors.NewRegistry([]connectors.Type{static.Type(), null.Type()}, middleware.Types())
	spec, err := route.DecodeRoute("r", "input: {static: x, middlewares: [{deduplication: {store: \"memory://"+store+"\", ttl_seconds: 86400, key: \"${metadata:key}\"}}]}\n", registry)
	if err != nil {
		t.Fatal(err)
	}

	stages, err := registry.Stages(spec, spec.Input.Middlewares, nil, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	return stages[0]
}

// keyCount is the number of keys. Each partition has every key twice, in an order of its own.
const keyCount = 100

type keyedPartition struct {
	*world
	id string
	r  *rand.Rand
}

func (p *keyedPartition) keyOf(record int64) int64 {
	if p.id == "p" {
		return record % keyCount
	}

	return keyCount - 1 - record%keyCount
}

func (p *keyedPartition) live(kind string, stage connectors.Stage) {
	upTo := func(limit time.Duration) time.Duration { return time.Duration(1 + p.r.Int64N(int64(limit))) }
	p.spec.CheckpointInterval = upTo(time.Second)
	for runs := 0; ; runs++ {
		l := p.claim(kind)
		l.cfg.Claim.Partition.ID = p.id
		m, err := stage.Open(p.t.Context(), l.cfg.Claim)
		if err != nil {
			p.t.Error(err)
			return
		}

		l.cfg.Middlewares = [][]connectors.Middleware{{m}}
		source := &scriptedReader{}
		for from := l.from(); from < 2*keyCount; {
			first, end := from, min(from+1+p.r.Int64N(20), 2*keyCount)
			delay := upTo(300 * time.Millisecond)
			source.steps = append(source.steps, func(ctx context.Context) (*message.Batch, error) {
				if err := pause(ctx, delay); err != nil {
					return nil, err
				}

				b := batch(first, end)
				for i := range b.Len() {
					b.PutMeta(i, "key", strconv.AppendInt(nil, p.keyOf(b.Msg(i).Ordinal), 10))
				}

				return b, nil
			})
			from = end
		}

		ctx, kill := context.WithCancelCause(p.t.Context())
		if runs < 20 {
			time.AfterFunc(upTo(4*time.Second), func() { kill(errors.New("killed")) })
		}

		_, err = l.run(ctx, source)
		kill(nil)
		if at, _ := p.record().Position.Number(); err == nil && at == 2*keyCount {
			return
		}

		if runs > 60 {
			p.t.Errorf("it comes to no end: %v", err)
			return
		}
	}
}

// A queue delivers each message again with another number, to any of its consumers, until it is
// acknowledged. No key may be lost.
// TestDeduplicationPassesAKeyAgain pins that one may be repeated.
func TestNoKeyOfAQueueIsLostWhateverKillsTheRuns(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		bubbleOf(t, func(t *testing.T, w *world) {
			stage, q := deduplicationStage(t), &sharedQueue{}
			for n := range 2 * keyCount {
				q.waiting = append(q.waiting, n%keyCount)
			}

			consumers := []*world{w, newWorld(t)}
			var wg sync.WaitGroup
			for i, c := range consumers {
				wg.Go(func() { consume(c, fmt.Sprint(i), q, stage, rand.New(rand.NewPCG(seed, uint64(i)))) })
			}

			wg.Wait()
			written := count(append(consumers[0].content(), consumers[1].content()...))
			for key := range keyCount {
				if written[strconv.Itoa(key)] == 0 {
					t.Errorf("seed %d: key %d is lost", seed, key)
				}
			}
		})
	}
}

func consume(w *world, id string, q *sharedQueue, stage connectors.Stage, r *rand.Rand) {
	upTo := func(limit time.Duration) time.Duration { return time.Duration(1 + r.Int64N(int64(limit))) }
	for runs := 0; ; runs++ {
		w.onWrite = func() error {
			time.Sleep(upTo(300 * time.Millisecond))
			if runs < 20 && r.IntN(4) == 0 {
				return connectors.Connection(errors.New("sink away"))
			}

			return nil
		}
		l := w.claim(plain)
		l.cfg.Claim.Partition.ID, l.cfg.Unpositioned = id, true
		m, err := stage.Open(w.t.Context(), l.cfg.Claim)
		if err != nil {
			w.t.Error(err)
			return
		}

		l.cfg.Middlewares = [][]connectors.Middleware{{m}}
		first, _, _ := message.RunNumbers(l.cfg.Claim.Epoch)
		ctx, kill := context.WithCancelCause(w.t.Context())
		if runs < 20 {
			time.AfterFunc(upTo(2*time.Second), func() { kill(errors.New("killed")) })
		}

		_, err = l.run(ctx, &queueReader{queue: q, next: first, first: first, size: 1 + r.IntN(20), delay: upTo(200 * time.Millisecond)})
		kill(nil)
		if err == nil {
			return
		}

		if runs > 60 {
			w.t.Errorf("it comes to no end: %v", err)
			return
		}
	}
}

// sharedQueue holds messages until they are acknowledged.
type sharedQueue struct {
	mu       sync.Mutex
	waiting  []int
	inFlight int
}

type queueReader struct {
	queue       *sharedQueue
	next, first int64
	size        int
	delay       time.Duration
	unsettled   []int // the messages from first on
}

func (r *queueReader) Read(ctx context.Context) (*message.Batch, error) {
	for {
		if err := pause(ctx, r.delay); err != nil {
			return nil, err
		}

		r.queue.mu.Lock()
		n := min(r.size, len(r.queue.waiting))
		taken := r.queue.waiting[:n]
		r.queue.waiting = r.queue.waiting[n:]
		r.queue.inFlight += n
		r.unsettled = append(r.unsettled, taken...)
		isEmpty := r.queue.inFlight == 0
		r.queue.mu.Unlock()
		if isEmpty {
			return nil, connectors.ErrEndOfInput
		}

		if n == 0 {
			continue
		}

		b := batch(r.next, r.next+int64(n))
		for i, key := range taken {
			b.SetPayload(i, strconv.AppendInt(nil, int64(key), 10))
			b.PutMeta(i, "key", b.Payload(i))
		}

		r.next += int64(n)
		return b, nil
	}
}

func (r *queueReader) Settle(_ context.Context, position message.Position) error {
	r.queue.mu.Lock()
	defer r.queue.mu.Unlock()
	if end, _ := position.Number(); end > r.first {
		r.queue.inFlight -= int(end - r.first)
		r.unsettled, r.first = r.unsettled[end-r.first:], end
	}

	return nil
}

func (r *queueReader) Lag() int64 { return 0 }

func (r *queueReader) Close() error {
	r.queue.mu.Lock()
	defer r.queue.mu.Unlock()
	r.queue.inFlight -= len(r.unsettled)
	r.queue.waiting = append(r.queue.waiting, r.unsettled...)
	r.unsettled = nil
	return nil
}
