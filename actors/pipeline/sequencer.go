package pipeline

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
)

// sequencer gives batches to several workers, and passes them on in the order in which they were read.
// A worker has a goroutine only while it has a batch.
type sequencer struct {
	run     *run
	group   *errgroup.Group
	workers *workerPool
	// queue has the items that were read and not passed on, in their order.
	queue    []*queuedItem
	finished chan *queuedItem // nil until the first goroutine starts
	// lastAdmitted is the admitted of the last batch that a goroutine has got.
	lastAdmitted chan struct{}
	pass         passOn      // to the writer
	unused       *queuedItem // saves an allocation, since a batch may have just one message
}

// queuedItem is an item in the sequencer's queue. Until isDone, its worker owns it.
type queuedItem struct {
	item      item
	worker    int
	inSteps   time.Duration
	err       error // of runMiddlewares
	processed bool  // false if the worker panicked, which loses the batch

	// The channels are nil unless the batch has a goroutine. admitted is closed when it has room to grow, or gives up,
	// and mayPass when all earlier items are passed on.
	admitted, mayPass chan struct{}

	isDone bool
	// firstAt is when it was both done and the first of the queue.
	firstAt time.Time
}

// sequenceItems is stageLoop for several workers. After an error, it returns all later batches to the source,
// even processed ones.
func (s *sequencer) sequenceItems(ctx context.Context, in <-chan item, out chan<- item) error {
	defer close(out)
	working, stop := s.run.stopOnDrain(ctx)
	defer s.returnQueued()
	defer stop()
	s.pass = func(portion item) error { return s.run.sendItem(ctx, out, portion) }

	for in != nil || len(s.queue) > 0 {
		s.run.Stats.waits.NoteQueues()

		var admitted <-chan item
		if s.workers.admits(len(s.queue)) {
			admitted = in
		}

		var ready chan<- item
		var next item
		if first := s.firstDone(); first != nil {
			if !first.processed || first.err != nil {
				return s.endAtFirst(ctx, working, stop, in, out)
			}

			ready, next = out, first.item
		}

		select {
		case it, ok := <-admitted:
			if ok {
				s.begin(working, it)
			} else {
				in = nil
			}
		case queued := <-s.finished:
			s.finish(queued)
		case ready <- next:
			first := s.pop()
			if len(s.queue) > 0 && s.queue[0].mayPass != nil {
				close(s.queue[0].mayPass)
			}

			if first.item.batch != nil {
				s.workers.adapt(working, first.inSteps, time.Since(first.firstAt), len(in) > 0)
			}

			first.item, s.unused = item{}, first
		case <-s.workers.nextTrim:
			s.workers.trim()
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	return nil
}

// begin queues an item, and gives its batch to a worker.
func (s *sequencer) begin(ctx context.Context, it item) {
	queued := s.unused
	if queued == nil {
		queued = new(queuedItem)
	}

	*queued = queuedItem{item: it, processed: it.batch == nil, isDone: it.batch == nil}
	s.queue, s.unused = append(s.queue, queued), nil
	if queued.isDone {
		return
	}

	queued.worker = s.workers.take()
	chain := s.workers.chains[queued.worker].steps
	if s.workers.width == 1 { // a goroutine would cost more than cheap steps do
		defer s.finish(queued)
		s.process(ctx, chain, queued, s.pass)

		return
	}

	if s.finished == nil {
		s.finished = make(chan *queuedItem)
	}

	before := s.lastAdmitted
	queued.admitted, queued.mayPass = make(chan struct{}), make(chan struct{})
	if s.lastAdmitted = queued.admitted; len(s.queue) == 1 {
		close(queued.mayPass)
	}

	s.group.Go(s.run.recoverPanic(func() error {
		defer func() { s.finished <- queued }()

		// A batch that has grown must not wait in the queue for one that waits for its memory.
		if before != nil {
			select {
			case <-before:
			case <-ctx.Done():
			}
		}

		s.process(ctx, chain, queued, func(portion item) error { return s.passInOrder(ctx, queued, portion) })

		return nil
	}))
}

func (s *sequencer) process(ctx context.Context, chain []connectors.Middleware, queued *queuedItem, pass passOn) {
	defer bottleneck.BeginWork(ctx).End()

	turn, err := s.run.out.awaitRoom(ctx, chain, queued.item.batch)
	if queued.admitted != nil {
		close(queued.admitted)
	}

	began := time.Now()
	if err == nil {
		err = s.run.out.runChain(ctx, chain, 0, &queued.item, pass, turn)
	}

	queued.err, queued.inSteps, queued.processed = err, time.Since(began), true
}

// passInOrder passes a portion of a batch on, once all earlier batches are.
func (s *sequencer) passInOrder(ctx context.Context, queued *queuedItem, portion item) error {
	select {
	case <-queued.mayPass:
		return s.pass(portion)
	case <-ctx.Done():
		s.run.Stats.returnBatch(portion.batch)
		return ctx.Err()
	}
}

func (s *sequencer) finish(queued *queuedItem) {
	queued.isDone = true
	s.workers.put(queued.worker)
}

// firstDone returns the first item, or nil unless that is done.
func (s *sequencer) firstDone() *queuedItem {
	if len(s.queue) == 0 || !s.queue[0].isDone {
		return nil
	}

	first := s.queue[0]
	if first.firstAt.IsZero() {
		first.firstAt = time.Now()
	}

	return first
}

func (s *sequencer) pop() *queuedItem {
	first := s.queue[0]
	s.queue = slices.Delete(s.queue, 0, 1)

	return first
}

// endAtFirst ends the loop at the first item, whose steps have failed. It stops the other workers at once,
// since a handler would continue its effects until the writer has finished.
func (s *sequencer) endAtFirst(ctx, working context.Context, stopWorkers func(), in <-chan item, out chan<- item) error {
	if first := s.queue[0]; first.processed && working.Err() == nil {
		stopWorkers()
		if err := s.run.sendItem(ctx, out, s.pop().item); err != nil {
			return err
		}

		return s.run.sendItem(ctx, out, item{err: first.err})
	}

	// A drain, a panic or the end of the run. The reader also stops, and closes the channel.
	if in != nil {
		for it := range in {
			s.run.Stats.returnBatch(it.batch)
		}
	}

	return ctx.Err() // nil for a drain
}

// returnQueued waits for the workers, returns their batches to the source, and closes the added workers.
func (s *sequencer) returnQueued() {
	for s.workers.busy > 0 {
		s.finish(<-s.finished)
	}

	for _, queued := range s.queue {
		if queued.processed { // Run counts the batch of a panic
			s.run.Stats.returnBatch(queued.item.batch)
		}
	}

	s.workers.closeFrom(s.workers.given)
}
