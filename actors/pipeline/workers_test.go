package pipeline

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/sparecpu"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// The steps of these tests compute by letting the time of their bubble pass.

type stepFunc = func(context.Context, *message.Batch) error

func costs(d time.Duration) stepFunc {
	return func(context.Context, *message.Batch) error {
		time.Sleep(d)
		return nil
	}
}

func nodeWith(cpus int) *sparecpu.Turns { return sparecpu.NewTurns(func() int { return cpus }) }

// gauge is a number with its maximum.
type gauge struct {
	mu        sync.Mutex
	now, most int
}

func (g *gauge) add(n int) (now int) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.now += n
	g.most = max(g.most, g.now)

	return g.now
}

// pureRoute makes the pure steps of one route, and counts them.
type pureRoute struct {
	share      *sparecpu.Share
	process    stepFunc
	open, busy gauge
}

type countedStep struct {
	route *pureRoute
	inUse sync.Mutex
}

func (s *countedStep) Process(ctx context.Context, batch *message.Batch) error {
	if !s.inUse.TryLock() {
		panic("the step is busy or closed")
	}

	defer s.inUse.Unlock()

	s.route.busy.add(1)
	defer s.route.busy.add(-1)

	return s.route.process(ctx, batch)
}

func (s *countedStep) Close() error {
	if !s.inUse.TryLock() {
		panic("the step is busy or closed")
	}

	s.route.open.add(-1)
	return nil
}

func (p *pureRoute) newChain() []connectors.Middleware {
	p.open.add(1)
	return []connectors.Middleware{InTurns(&countedStep{route: p}, p.share)}
}

// configure gives a run so many workers, or the default if concurrency is 0.
func (p *pureRoute) configure(l *life, concurrency int) {
	l.cfg.Middlewares = nil
	for range max(concurrency, 1) {
		l.cfg.Middlewares = append(l.cfg.Middlewares, p.newChain())
	}

	if concurrency == 0 {
		l.cfg.OpenWorker = func(context.Context, connectors.Claim) ([]connectors.Middleware, error) { return p.newChain(), nil }
	}
}

// pure gives a run the default workers on a node of its own.
func (l *life) pure(cpus int, process stepFunc) *pureRoute {
	p := &pureRoute{share: nodeWith(cpus).NewShare(), process: process}
	p.configure(l, 0)

	return p
}

// runAll moves so many batches of ten records, and returns how long that took.
func (l *life) runAll(batches int64) time.Duration {
	l.t.Helper()
	began := time.Now()
	l.runFrom(reads(0, 10*batches, 10), 10*batches)

	return time.Since(began)
}

func TestPureStepsGetAWorkerForEachCPU(t *testing.T) {
	t.Parallel()
	forEachCommitter(t, func(t *testing.T, w *world, kind string) {
		l := w.claim(kind)
		steps := l.pure(4, costs(time.Millisecond))

		if took := l.runAll(200); took > 200*time.Millisecond/3 || steps.open.most != 4 || steps.open.now != 0 {
			t.Errorf("took %v with %d workers, of which %d are still open", took, steps.open.most, steps.open.now)
		}
	})
}

func TestARunAddsNoWorkerThatCannotHelp(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*life, *pureRoute){
		"cheap steps":                    func(_ *life, p *pureRoute) { p.process = costs(costlyBatch / 2) },
		"a written number":               func(l *life, _ *pureRoute) { l.cfg.OpenWorker = nil },
		"an order to set a record aside": func(l *life, _ *pureRoute) { l.cfg.Aside = new(Aside) },
		"a step with effects": func(l *life, _ *pureRoute) {
			l.cfg.Middlewares[0] = append(l.cfg.Middlewares[0], each{costs(0)})
		},
		"one CPU": func(l *life, p *pureRoute) { l.cfg.Middlewares[0][0].(*pureStep).share = nodeWith(1).NewShare() },
		"no second chain": func(l *life, _ *pureRoute) {
			l.cfg.OpenWorker = func(context.Context, connectors.Claim) ([]connectors.Middleware, error) { return nil, errors.New("no") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				l := w.claim(plain)
				steps := l.pure(4, costs(time.Millisecond))
				change(l, steps)

				if l.runAll(50); steps.open.most != 1 {
					t.Errorf("%d workers", steps.open.most)
				}
			})
		})
	}
}

func TestAddedWorkersLeaveWhenTheyAreNotNeeded(t *testing.T) {
	t.Parallel()
	for _, reason := range []string{"idle input", "slow input", "slow output"} {
		t.Run(reason, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				l, source := w.claim(plain), reads(0, 2000, 10)
				steps := l.pure(4, costs(time.Millisecond))

				// The first half is a backlog.
				isCalm := func() bool { return l.stats.Read.Load() >= 1000 }
				w.onWrite = func() error {
					if reason == "slow output" && isCalm() {
						time.Sleep(time.Second)
					}

					return nil
				}

				for i, read := range source.steps {
					source.steps[i] = func(ctx context.Context) (*message.Batch, error) {
						if reason == "idle input" && i == 100 {
							time.Sleep(time.Minute)
						} else if reason == "slow input" && isCalm() {
							time.Sleep(time.Second)
						}

						return read(ctx)
					}
				}

				left := 0
				time.AfterFunc(30*time.Second, func() { left = steps.open.add(0) })
				l.runFrom(source, 2000)

				if synctest.Wait(); steps.open.most != 4 || left != 1 {
					t.Errorf("%d workers at most, and %d after 30 s, want 4 and 1", steps.open.most, left)
				}
			})
		})
	}
}

func (l *life) runFrom(source *scriptedReader, records int64) {
	l.t.Helper()
	if _, err := l.run(l.t.Context(), source); err != nil {
		l.t.Error(err)
	}

	l.once(records)
}

// goroutinesOfBubble must be called in the only bubble that runs.
func goroutinesOfBubble() int {
	synctest.Wait()
	stacks := make([]byte, 1<<20)

	return strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "synctest bubble")
}

func TestARunAtRestHasTheGoroutinesOfOneWithoutSteps(t *testing.T) {
	counts := map[bool]int{}
	for _, hasSteps := range []bool{false, true} {
		bubbleOf(t, func(t *testing.T, w *world) {
			l, source := w.claim(plain), reads(0, 500, 10)
			source.steps = append(source.steps, waits(time.Minute))
			if hasSteps {
				l.pure(4, costs(time.Millisecond))
			}

			var running sync.WaitGroup
			running.Go(func() { l.runFrom(source, 500) })
			time.Sleep(1500 * time.Millisecond)
			counts[hasSteps] = goroutinesOfBubble()
			running.Wait()
		})
	}

	if counts[false] == 0 || counts[true] != counts[false] {
		t.Errorf("%d goroutines with steps, and %d without", counts[true], counts[false])
	}
}

// runResult is all that must not depend on the workers. How far the reader gets after a stop varies with one too.
type runResult struct {
	rows, letters, letterIDs []string
	position                 message.Position
	counters                 lease.Counters
	err                      string
}

// runGenerated runs steps that the seed defines: they take their time, edit, filter, refuse and may fail.
func runGenerated(t *testing.T, kind string, seed uint64, cpus int) (result runResult, workers int) {
	bubbleOf(t, func(t *testing.T, w *world) {
		random, letters := rand.New(rand.NewPCG(seed, 0)), new(dlqWriter)
		w.spec.OnError = []route.OnError{route.OnErrorStop, route.OnErrorDrop, route.OnErrorDLQ}[seed%3]
		l := w.claim(kind)
		if w.spec.OnError == route.OnErrorDLQ {
			l.dlq(letters)
		}

		const records = 600
		firstBad, failing := random.Int64N(records), random.Int64N(3*records)
		steps := l.pure(cpus, func(_ context.Context, batch *message.Batch) error {
			random := rand.New(rand.NewPCG(seed, uint64(batch.Msg(0).Ordinal)))
			time.Sleep(time.Duration(random.IntN(5000)) * time.Microsecond)
			batch.Keep(func(int) bool { return random.IntN(4) > 0 })

			var bad connectors.RowsError
			for i := range batch.Len() {
				switch n := batch.Msg(i).Ordinal; {
				case n == failing:
					return fmt.Errorf("failed at %d", n)
				case n >= firstBad && random.IntN(20) == 0:
					bad.Add(i, errors.New("bad"))
				default:
					batch.SetPayload(i, fmt.Appendf(nil, "%d edited", n))
				}
			}

			return bad.AsError()
		})

		counters, err := l.run(t.Context(), reads(0, records, 1+random.Int64N(12)))
		counters.Read, counters.Returned = counters.Read-counters.Returned, 0
		result, workers = runResult{w.content(), letters.letters, letters.ids, w.record().Position, counters, fmt.Sprint(err)}, steps.open.most
		if steps.open.now != 0 {
			t.Errorf("%d workers are still open", steps.open.now)
		}
	})

	return result, workers
}

func TestAddedWorkersChangeNoResult(t *testing.T) {
	t.Parallel()
	for _, kind := range kinds {
		withWorkers := 0
		for seed := range uint64(30) {
			want, _ := runGenerated(t, kind, seed, 1)
			got, workers := runGenerated(t, kind, seed, 8)
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("%s, seed %d, %d workers: %+v\nwant %+v", kind, seed, workers, got, want)
			}

			withWorkers += min(workers-1, 1)
		}

		if withWorkers < 20 {
			t.Errorf("%s: only %d runs have added workers", kind, withWorkers)
		}
	}
}

// An input without redelivery would lose what a drain returns.
func TestADrainCommitsTheBatchesThatWaitForATurn(t *testing.T) {
	t.Parallel()
	for _, concurrency := range []int{0, 16} {
		bubbleOf(t, func(t *testing.T, w *world) {
			l, drain := w.claim(tx), make(chan struct{})
			l.cfg.Drain = drain
			(&pureRoute{share: nodeWith(2).NewShare(), process: costs(time.Second)}).configure(l, concurrency)
			time.AfterFunc(5500*time.Millisecond, func() { close(drain) })

			counters, err := l.run(t.Context(), reads(0, 1000, 10))
			if err != nil || counters.Returned != 0 || counters.Read == 1000 {
				t.Errorf("concurrency %d: %+v, %v", concurrency, counters, err)
			}

			w.once(counters.Read)
		})
	}
}

func TestABusyRouteLeavesItsNeighborHalfOfTheCPUs(t *testing.T) {
	t.Parallel()
	for _, busy := range []struct{ partitions, concurrency int }{{1, 0}, {1, 16}, {1, 256}, {50, 0}} {
		t.Run(fmt.Sprintf("%+v", busy), func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				node := nodeWith(4)
				costly := &pureRoute{share: node.NewShare(), process: costs(3 * time.Millisecond)}
				var running sync.WaitGroup
				defer running.Wait()

				for range busy.partitions {
					l := newWorld(t).claim(plain)
					costly.configure(l, busy.concurrency)
					running.Go(func() { l.runAll(int64(600 / busy.partitions)) })
				}

				// The batches of the two routes never end at the same instant, where Go's scheduler would choose their order.
				time.Sleep(30*time.Millisecond + 500*time.Microsecond)
				l := w.claim(plain)
				(&pureRoute{share: node.NewShare(), process: costs(time.Millisecond + time.Nanosecond)}).configure(l, 0)
				took := l.runAll(200)

				// With one CPU it would take 200 ms, and with three 67 ms.
				if running.Wait(); took < 75*time.Millisecond || took > 150*time.Millisecond || costly.busy.most != 4 {
					t.Errorf("the neighbor took %v, and the busy route had up to %d CPUs", took, costly.busy.most)
				}

				if limit := max(busy.concurrency, 2*busy.partitions, 4); costly.open.most > limit {
					t.Errorf("the busy route had %d workers, want at most %d", costly.open.most, limit)
				}
			})
		})
	}
}

// Each case blocks one partition for an hour, or ends it. Another partition then needs the only turn.
func TestOnlyStepsThatComputeHoldATurn(t *testing.T) {
	t.Parallel()
	stall := func() error { time.Sleep(time.Hour); return nil }
	for name, block := range map[string]func(*life, *pureRoute){
		"a step that waits": func(l *life, p *pureRoute) {
			l.cfg.Middlewares[0] = append(append(l.cfg.Middlewares[0], each{costs(time.Hour)}), p.newChain()...)
		},
		"a slow writer": func(l *life, _ *pureRoute) { l.onWrite = stall },
		"a bad record": func(l *life, p *pureRoute) {
			p.process = func(context.Context, *message.Batch) error {
				return &connectors.RowsError{Rows: []connectors.RowError{{Err: errors.New("bad")}}}
			}
			l.cfg.Middlewares[0] = append(l.cfg.Middlewares[0], p.newChain()...)
			l.cfg.Claim.Reject = func(context.Context, connectors.BadRecord) error { return stall() }
		},
		"a panic": func(_ *life, p *pureRoute) {
			p.process = func(context.Context, *message.Batch) error { panic("boom") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				blocked := newWorld(t).claim(plain)
				steps := blocked.pure(1, costs(time.Millisecond))
				block(blocked, steps)

				var running sync.WaitGroup
				defer running.Wait()
				running.Go(func() { _, _ = blocked.run(t.Context(), reads(0, 100, 10)) })
				time.Sleep(time.Minute)

				l := w.claim(plain)
				(&pureRoute{share: steps.share, process: costs(time.Millisecond)}).configure(l, 0)
				if took := l.runAll(10); took > time.Second {
					t.Errorf("the other partition took %v", took)
				}
			})
		})
	}
}
