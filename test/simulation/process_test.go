package simulation

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// budgetBytes is the usual budget of a process. It has room for four batches, so readers must
// wait for each other (invariant 8).
const budgetBytes = 4 * batchBytes

var (
	errLost = errors.New("connection lost")
	errDead = errors.New("the process is dead")
)

// process is one run of a node. All its requests to the coordinator, source and sinks
// go through call, which can delay, fail or freeze them.
type process struct {
	w      *world
	name   string
	life   int
	node   *cluster.Node
	actors *actors.Node // set by NewRunner
	link   *link
	budget *message.Budget
	cancel context.CancelFunc
	done   chan struct{} // closed when Run has returned
	isOld  bool          // its release knows no agreement on outages

	mu     sync.Mutex
	frozen chan struct{} // closed by thaw; nil while it is not frozen
	dead   chan struct{} // closed by crash
	at     string        // the call before which it freezes; "" for none
	lost   bool          // it is never thawed
	panics int           // how many of the next batches make the middleware panic
	calls  map[string]uint64
	contact
}

// startNode starts a node without waiting for it.
func (w *world) startNode(name string) {
	w.lives[name]++
	process := &process{w: w, name: name, life: w.lives[name], budget: message.NewBudget(w.budget), isOld: name == w.oldNode,
		done: make(chan struct{}), dead: make(chan struct{}), calls: map[string]uint64{}, contact: newContact()}
	process.link = &link{Client: w.store.Client(), p: process, ledger: w.ledger}
	// Each process has its own clock with a different start.
	offset := time.Duration(w.rng.Int64N(int64(time.Hour)))
	cfg := cluster.Config{
		Name: name, Instance: process.instance(), Cluster: clusterName, Address: name + ":1", Version: "simulated",
		Coordinator: process.link, Registry: process.registry(), Budget: process.budget,
		Log:    slog.New(&journal{w: w}).With("node", name, "life", process.life),
		Timing: actors.Timing{Drain: 2 * time.Second, Wedge: time.Second, Quarantine: 2 * time.Second, BackoffMax: time.Second},
		Now:    func() time.Duration { return time.Since(w.began) + offset },
		NewRunner: func(config actors.Config) (cluster.Runner, error) {
			node, err := actors.New(config)
			process.mu.Lock()
			process.actors = node
			process.mu.Unlock()
			return node, err
		},
	}
	if w.almanac != nil {
		cfg.WallClock = w.almanac.newClock()
	}

	if w.saboteur != nil {
		cfg.Scope = w.saboteur.newScope(process)
	}

	if !process.isOld {
		cfg.AskPeer = process.askPeer
	}

	if w.isAway {
		w.cutOff(process)
	}

	if w.seed%2 == 0 {
		cfg.MeasureCPU, cfg.LoadInterval = process.measureCPU, 200*time.Millisecond
	}

	n, err := cluster.NewNode(cfg)
	if err != nil {
		w.t.Fatal(err)
	}

	process.node = n
	w.network.listen(process)
	ctx, cancel := context.WithCancel(context.Background())
	process.cancel = cancel
	w.wg.Go(func() {
		defer close(process.done)
		_ = n.Run(ctx)
	})
	w.alive[name] = process
	w.all = append(w.all, process)
}

func (p *process) instance() string { return fmt.Sprintf("%s-%d", p.name, p.life) }

// crashNode ends a process like SIGKILL. It sends nothing more, its connections close,
// and its lease expires.
func (w *world) crashNode(name string) {
	process := w.alive[name]
	delete(w.alive, name)
	process.mu.Lock()
	close(process.dead)
	process.mu.Unlock()
	process.link.SetAvailable(false)
	w.table.hangUp(process)
	process.cancel()
}

// stopNode stops a process gracefully, which includes a drain.
func (w *world) stopNode(name string) {
	process := w.alive[name]
	delete(w.alive, name)
	w.wg.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
		defer cancel()
		_ = process.node.Stop(ctx)
		process.mu.Lock()
		close(process.dead)
		process.mu.Unlock()
		w.table.hangUp(process)
	})
}

// freeze stops the process before its next call with this name; "" means any call. thaw
// resumes it. Its clocks continue, like those of a stopped process.
func (p *process) freeze(before string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at = before; before == "" && p.frozen == nil {
		p.frozen = make(chan struct{})
	}
}

// freezeAt freezes the process if it must freeze before this call.
func (p *process) freezeAt(what string) {
	p.mu.Lock()
	reached := p.at == what
	p.mu.Unlock()
	if reached {
		p.freeze("")
	}
}

func (p *process) thaw() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lost {
		return
	}

	p.at = ""
	if p.frozen != nil {
		close(p.frozen)
		p.frozen = nil
	}
}

// isDoomed reports whether the process is or will be frozen for good, so that it cannot
// stop gracefully.
func (p *process) isDoomed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lost
}

// isLost reports whether the process is frozen for good.
func (p *process) isLost() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lost && p.frozen != nil
}

func (p *process) isFrozen() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.frozen != nil
}

func (p *process) isDead() bool { return wait.IsClosed(p.dead) }

// waitThawed waits while the process is frozen. It has no context, because a stopped
// process does not notice its deadlines.
func (p *process) waitThawed() error {
	for {
		p.mu.Lock()
		frozen := p.frozen
		p.mu.Unlock()
		select {
		case <-p.dead:
			return errDead
		default:
		}

		if frozen == nil {
			return nil
		}

		select {
		case <-frozen:
		case <-p.dead:
		}
	}
}

// call sends one request to an external system, which runs effect. The request may be
// refused or delayed, or its reply may be lost. A delayed request has its effect even
// if the sender has ended.
func (p *process) call(ctx context.Context, what string, effect func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	if p == nil { // the operator
		return effect()
	}

	p.freezeAt(what)
	if err := p.waitThawed(); err != nil {
		return err
	}

	fate := p.drawFate(what)
	if fate.refused {
		return fmt.Errorf("%s: refused: %w", what, errLost)
	}

	var err error
	if fate.slow > 0 {
		landed := make(chan error, 1)
		time.AfterFunc(fate.slow, func() { landed <- effect() })
		select {
		case err = <-landed:
		case <-ctx.Done():
			return ctx.Err()
		case <-p.dead:
			return errDead
		}
	} else {
		err = effect()
	}

	if passed := p.waitThawed(); passed != nil {
		return passed
	}

	if fate.lost && err == nil {
		return fmt.Errorf("%s: reply lost: %w", what, errLost)
	}

	return err
}

func (p *process) caller(ctx context.Context, what string) func(func() error) error {
	return func(effect func() error) error { return p.call(ctx, what, effect) }
}

// callFor is like call for an effect with a result. Nobody reads the result of a
// delayed effect.
func callFor[T any](call func(effect func() error) error, effect func() (T, error)) (T, error) {
	reply := make(chan T, 1)
	err := call(func() error {
		value, err := effect()
		reply <- value
		return err
	})
	if err != nil {
		var zero T
		return zero, err
	}

	return <-reply, nil
}

// fate says what happens to a call.
type fate struct {
	refused, lost bool
	slow          time.Duration
}

// drawRandom depends on the seed, the caller and its number of calls. So a seed gives the
// same faults even if the order of calls from different nodes changes.
func (p *process) drawRandom(what string) *rand.Rand {
	p.mu.Lock()
	p.calls[what]++
	count := p.calls[what]
	p.mu.Unlock()

	hash64 := fnv.New64a()
	fmt.Fprint(hash64, p.w.seed, p.name, p.life, what, count)
	return rand.New(rand.NewPCG(hash64.Sum64(), p.w.seed))
}

func (p *process) drawFate(what string) fate {
	rand := p.drawRandom(what)
	if !p.w.faulty.Load() {
		return fate{}
	}

	switch chance := rand.Float64(); {
	case chance < 0.02:
		return fate{refused: true}
	case chance < 0.05:
		return fate{lost: true}
	case chance < 0.10:
		return fate{slow: time.Duration(rand.Int64N(int64(300 * time.Millisecond)))}
	case chance < 0.103, chance < 0.13 && what == "bucket create":
		return fate{slow: 2*time.Second + time.Duration(rand.Int64N(int64(5*time.Second))), lost: rand.IntN(2) == 0}
	}

	return fate{}
}

// shouldPanic reports whether the middleware must panic now.
func (p *process) shouldPanic() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.panics == 0 {
		return false
	}

	p.panics--
	return true
}
