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

type atomicPID = atomic.Pointer[actor.PID]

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
