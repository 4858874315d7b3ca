package mqb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Handler adds a function that a route can name:
//
//	handler: {NAME: {key: value}}
//
// It gets each message after the middlewares of the input, and before those of the output. It may
// change, drop or answer the message. Within a partition, messages arrive in order, unless the route
// sets concurrency. Partitions run at the same time and share the settings, so handle must be safe for
// concurrent use. It must return when ctx ends.
//
// After a crash, handle sees the uncommitted messages again. Wrap its effects in [Once]. mqb
// assumes that it may then give another result, unless you pass [Deterministic].
func Handler[C any](name string, handle func(ctx context.Context, config *C, m Message) error, options ...Option) Plugin {
	if err := checkPlugin[C]("handler", name, handle == nil, options, Deterministic); err != nil {
		return Plugin{err: err}
	}

	capabilities := route.MiddlewareCapabilities{
		Shape: route.ShapeMap, Drops: true, Edits: true, ReadsFields: true, ReplaySame: slices.Contains(options, Deterministic),
		Condition: "the effects of the handler " + name + " use Once, or may be repeated",
	}

	return Types(connectors.NewRegistry(nil, []connectors.MiddlewareType{{
		MiddlewareType: route.MiddlewareType{
			Name: name, IsHandler: true, NewConfig: newConfig[C],
			Capabilities: func(any) route.MiddlewareCapabilities { return capabilities },
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			return &handlerStage{pluginSite: newPluginSite("handler "+name, site), handle: func(ctx context.Context, m Message) error {
				return handle(ctx, config.(*C), m)
			}}, nil
		},
	}}))
}

// retryPauses are the pauses between attempts at one message. After them the run ends, so that
// status shows the error, and the route's own back-off takes over.
var retryPauses = []time.Duration{50 * time.Millisecond, 250 * time.Millisecond}

// handlerStage is the handler of one route.
type handlerStage struct {
	*pluginSite
	handle func(context.Context, Message) error
}

func (s *handlerStage) Open(_ context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	return &handlerWorker{
		handlerStage: s, claim: claim, replies: message.NewBatch(),
		view: messageView{identity: claim.Identity(), edits: &edits{draft: message.NewBatch()}},
	}, nil
}

// handlerWorker runs a handler for one worker of a run. It is a connectors.Answerer.
type handlerWorker struct {
	*handlerStage
	claim    connectors.Claim
	view     messageView
	dropped  []int // indexes in the current batch
	replies  *message.Batch
	passedAt time.Time // see passGate
}

type workerKey struct{}

func (w *handlerWorker) Process(ctx context.Context, batch *message.Batch) error {
	ctx = context.WithValue(w.enter(ctx, &w.claim), workerKey{}, w)
	w.view.batch, w.dropped = batch, w.dropped[:0]
	w.replies.Clear()
	w.claim.Unfenced.Begin()
	defer w.claim.Unfenced.End()

	var refused connectors.RowsError
	for i := range batch.Len() {
		err := w.handleMessage(ctx, i)
		if err == nil {
			continue
		}

		if !isBadRecord(err) {
			return w.haltAt(batch, i, refused.Rows, err)
		}

		refused.Add(i-len(w.dropped), err)
		if w.site.OnError == route.OnErrorStop {
			break // the run ends here, so later messages must have no effects yet
		}
	}

	w.removeDropped(batch)
	return refused.AsError()
}

// handleMessage calls the handler for message i, and applies what it did.
func (w *handlerWorker) handleMessage(ctx context.Context, i int) error {
	w.view.index = i
	edits := w.view.edits

	err := w.callWithRetries(ctx)
	switch {
	case errors.Is(err, ErrSkipped) && w.site.OnError == route.OnErrorStop:
		edits.clear()
		edits.isDropped = true
	case errors.Is(err, ErrSkipped):
		return BadRecord(err)
	case err != nil:
		return err
	}

	if size := len(Message{&w.view}.Payload()); edits.hasPayload && int64(size) > w.claim.Spec.MaxRecordBytes {
		return BadRecord(fmt.Errorf("%s: its result has %d bytes, more than max_record_bytes", w.name, size))
	}

	batch := w.view.batch
	edits.applyTo(batch, i)
	if edits.isDropped {
		w.dropped = append(w.dropped, i)
	}

	if edits.hasReply {
		w.replies.Append(edits.reply, batch.Msg(i).Ordinal, batch.Msg(i).Next)
	}

	return nil
}

func (w *handlerWorker) callWithRetries(ctx context.Context) error {
	for attempt := 0; ; attempt++ {
		if err := cmp.Or(ctx.Err(), w.passGate()); err != nil {
			return err
		}

		w.view.edits.clear()
		err := w.handle(ctx, Message{&w.view})
		if err == nil {
			return nil
		}

		err = w.describe(ctx, err)
		if !isTemporary(err) || errors.Is(err, ErrSkipped) || attempt == len(retryPauses) || wait.Sleep(ctx, retryPauses[attempt]) != nil {
			return err
		}
	}
}

// gateInterval spares quick handlers a system call for each message. It is far below the margin of a lease.
const gateInterval = time.Millisecond

// passGate keeps the handler from being called while the node's lease is in doubt.
func (w *handlerWorker) passGate() error {
	if w.claim.Gate == nil || time.Since(w.passedAt) < gateInterval {
		return nil
	}

	err := w.claim.Gate()
	if err == nil {
		w.passedAt = time.Now()
	}

	return err
}

// haltAt lets the messages before i through. Otherwise a service that fails now and then would
// never see the end of a batch.
func (w *handlerWorker) haltAt(batch *message.Batch, i int, refused []connectors.RowError, err error) error {
	halt := &connectors.HaltError{Err: err, Returned: batch.CutBefore(i), LastOrdinal: -1}
	if kept := batch.Len(); kept > 0 {
		halt.LastOrdinal = batch.Msg(kept - 1).Ordinal
	}

	w.removeDropped(batch)
	halt.Refused = slices.DeleteFunc(refused, func(row connectors.RowError) bool { return row.Index >= batch.Len() })

	return halt
}

func (w *handlerWorker) removeDropped(batch *message.Batch) {
	if len(w.dropped) == 0 {
		return
	}

	batch.Keep(func(i int) bool {
		_, isDropped := slices.BinarySearch(w.dropped, i)
		return !isDropped
	})
}

func (w *handlerWorker) Replies() *message.Batch {
	if w.replies.Len() == 0 {
		return nil
	}

	return w.replies
}

func (w *handlerWorker) Settle(ctx context.Context, position message.Position) error {
	if w.claim.Effects != nil {
		w.claim.Effects.Settle(ctx, position.Sort)
	}

	return nil
}

func (w *handlerWorker) Close() error { return nil }
