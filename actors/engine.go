package actors

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anthdm/hollywood/actor"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/hook/actorhook"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// engine starts and supervises actors. It wraps the parts of hollywood that we use, so that it can be replaced.
type engine struct {
	hollywood *actor.Engine
	timing    Timing
	panics    *panicLog
	hook      actorhook.Hook
	ids       atomic.Uint64
}

// initialInbox is the first size of a mailbox, which grows when it is full. The default takes
// 32 KiB for each partition, and each collection has to scan them.
const initialInbox = 8

func newEngine(cfg *Config) (*engine, error) {
	e, err := actor.NewEngine(actor.NewEngineConfig())
	if err != nil {
		return nil, fmt.Errorf("actor engine: %w", err)
	}

	return &engine{hollywood: e, timing: cfg.Timing, panics: newPanicLog(cfg), hook: *actorhook.Of(cfg.Env.Scope)}, nil
}

// behavior is the code and the state of an actor.
type behavior interface {
	receive(self *process, msg any)
}

// finisher is a behavior that has something to release. finish is called once, after the last message, and may block.
// It must work with any state, since a panic may have interrupted a change. It calls self.backOff.
type finisher interface {
	finish(self *process)
}

// process is one actor from its start to its end. The actor's code can't damage it, so it stays valid after a panic.
type process struct {
	engine  *engine
	place   place
	address *actor.PID
	born    time.Time
	streak  int // how many of its predecessors have panicked in a row

	// life ends when the actor exits or panics, or when the life of its parent ends. Later messages are dropped.
	life     context.Context
	end      context.CancelCauseFunc
	turn     sync.Mutex // held during a message
	crash    atomic.Pointer[crash]
	patience wait.Lifetime // its end cuts the back-off short
	gone     wait.Lifetime // ends when a successor may start
}

// crash is the first panic of an actor.
type crash struct {
	err           error
	streak        int // including this one
	isQuarantined bool
	until         time.Time // of the back-off
}

// errPanicked is the reason with which a panic ends the lives of an actor and of all below it.
var errPanicked = errors.New("an actor has panicked")

// spawn starts an actor, which ends with parentLife at the latest. It replaces predecessor, which may be nil.
func (g *engine) spawn(parentLife context.Context, where place, code behavior, predecessor *process) *process {
	p := &process{engine: g, place: where, born: time.Now(), patience: wait.LifetimeWithin(parentLife), gone: wait.NewLifetime()}
	p.life, p.end = context.WithCancelCause(parentLife)
	if predecessor != nil && predecessor.crash.Load() != nil {
		p.streak = predecessor.crash.Load().streak
	}

	// Each actor gets a new ID, because hollywood returns the old actor for a known one.
	p.address = g.hollywood.SpawnFunc(func(c *actor.Context) { p.deliver(code, c.Message()) }, where.kind,
		actor.WithID(strconv.FormatUint(g.ids.Add(1), 10)), actor.WithInboxSize(initialInbox))
	context.AfterFunc(p.life, func() { p.finish(code) })

	return p
}

func (p *process) deliver(code behavior, msg any) {
	switch msg.(type) {
	case actor.Initialized, actor.Started, actor.Stopped:
		return
	}

	p.turn.Lock()
	defer p.turn.Unlock()

	if p.life.Err() == nil {
		p.guard(msg, func() { code.receive(p, msg) })
	}
}

// guard does work of the actor, in any goroutine. A panic ends the actor. what is a message, or names the work.
func (p *process) guard(what any, work func()) {
	defer panics.Recover(p.fail)

	p.engine.hook.Pass(p.place.kind, what, false)
	work()
	p.engine.hook.Pass(p.place.kind, what, true)
}

// fail ends the actor after a panic, and decides how long its successor has to wait.
func (p *process) fail(bug error) {
	timing := &p.engine.timing
	crashed := &crash{err: describePanic(p.place, bug), streak: 1}
	if time.Since(p.born) < timing.Period {
		crashed.streak += p.streak
	}

	pause := timing.pauseAfter(crashed.streak - 1)
	if crashed.streak >= timing.Intensity {
		pause, crashed.isQuarantined = timing.Quarantine, true
	}

	crashed.until = time.Now().Add(pause)
	p.crash.CompareAndSwap(nil, crashed)
	p.engine.panics.report(p.place, bug, p.crash.Load())
	p.end(errPanicked)
}

// pauseAfter doubles with each earlier failure, and adds jitter to its upper half.
func (t *Timing) pauseAfter(failures int) time.Duration {
	d := min(t.Backoff<<min(failures, 20), t.BackoffMax)
	return d/2 + rand.N(d/2+1) // #nosec G404 -- spreads retries, protects nothing
}

// finish follows the end of the life. It needs no message, so no further panic can prevent it.
func (p *process) finish(code behavior) {
	defer p.gone.End()
	defer p.patience.End()
	defer panics.Recover(p.fail)

	p.turn.Lock() // waits for the last message
	p.engine.hollywood.Stop(p.address)
	p.turn.Unlock()

	if releasing, ok := code.(finisher); ok {
		releasing.finish(p)
	} else {
		p.backOff()
	}
}

// backOff delays the successor of an actor that has panicked.
func (p *process) backOff() {
	if crashed := p.crash.Load(); crashed != nil {
		_ = wait.Sleep(p.patience, time.Until(crashed.until))
	}
}

// skipBackOff is for an actor that needs no successor, or needs it at once.
func (p *process) skipBackOff() { p.patience.End() }

// exit ends an actor that has finished its work.
func (p *process) exit() { p.end(nil) }

func (p *process) send(msg any) { p.engine.hollywood.Send(p.address, msg) }

func (p *process) sendAfter(d time.Duration, msg any) { time.AfterFunc(d, func() { p.send(msg) }) }

// watch sends msg to p when child is gone, however it has ended.
func (p *process) watch(child *process, msg any) {
	context.AfterFunc(child.gone, func() { p.send(msg) })
}
