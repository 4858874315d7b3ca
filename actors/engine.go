// Package actors runs partitions. It is a tree of supervised actors on hollywood's local
// engine.
//
//	nodeActor ─ routeActor/<route> ─ partitionActor/<route>/<partition>
//	                                     └ one attempt at a time: a goroutine group
//
// Actors only exchange small control messages. Each names the attempt it belongs to. Payload
// never passes through a mailbox. We don't use the engine's supervision: its restart limit
// ends the process, its mailboxes are unbounded, and its Poison loses messages. Instead,
// actors recover their own panics, do no I/O, and stop work with contexts. The ID of an actor
// is never reused.
//
// The package is part of mqb's engine. To run routes in a program, use the package mqb.
package actors

import (
	"fmt"
	"log/slog"
	"math"
	"runtime/debug"
	"strconv"
	"sync/atomic"

	"github.com/anthdm/hollywood/actor"
)

// engine wraps the parts of hollywood that we use, so that it can be replaced.
type engine struct {
	hollywood *actor.Engine
	log       *slog.Logger
	ids       atomic.Uint64
}

// initialInbox is the first size of a mailbox, which grows when it is full. The default takes
// 32 KiB for each partition, and each collection has to scan them.
const initialInbox = 8

// pid is the address of an actor.
type pid = *actor.PID

// receiver handles one message. self is the receiving actor.
type receiver func(self pid, msg any)

func newEngine(log *slog.Logger) (*engine, error) {
	e, err := actor.NewEngine(actor.NewEngineConfig())
	if err != nil {
		return nil, fmt.Errorf("actor engine: %w", err)
	}

	return &engine{hollywood: e, log: log}, nil
}

// spawn starts an actor. kind is for logs. Each actor gets a new ID, because the engine
// returns the old actor for a known one. A panic in receive is logged and only loses that
// message. This is safe, since each message changes the state in one place, and the
// coordinator holds everything that must survive.
func (g *engine) spawn(kind string, receive receiver) pid {
	f := func(c *actor.Context) {
		switch msg := c.Message().(type) {
		case actor.Initialized, actor.Started, actor.Stopped:
		default:
			defer func() {
				if v := recover(); v != nil {
					g.log.Error("panic in an actor", "actor", kind, "panic", v, "stack", string(debug.Stack()))
				}
			}()
			receive(c.PID(), msg)
		}
	}
	return g.hollywood.SpawnFunc(f, kind,
		actor.WithID(strconv.FormatUint(g.ids.Add(1), 10)),
		actor.WithInboxSize(initialInbox),
		actor.WithMaxRestarts(math.MaxInt32))
}

func (g *engine) send(to pid, msg any) { g.hollywood.Send(to, msg) }

// removeActor removes an actor that has finished its work.
func (g *engine) removeActor(p pid) { g.hollywood.Stop(p) }
