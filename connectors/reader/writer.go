package reader

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// patience is how long an input may be silent, after it was opened or after its last record, before it
	// counts as empty. After that, each message waits only for shortPatience. A message that finds the
	// input empty gets no answer, because other callers are waiting. An input that can report its end,
	// such as a file, is asked instead.
	patience      = time.Second
	shortPatience = 100 * time.Millisecond
)

// state is where reading resumes. It is stored with the position of the route.
type state struct {
	Type       string              `json:"type"`  // of the input; a different type starts from the beginning
	Input      string              `json:"input"` // its fingerprint, to tell the readers of a route apart
	Partitions map[string]progress `json:"partitions,omitempty"`
}

// OwnsState implements connectors.StateOwner.
func (s *sink) OwnsState(_ connectors.Partition, raw []byte) bool {
	var stored state
	return json.Unmarshal(raw, &stored) == nil && stored.Input == s.input.Fingerprint()
}

type progress struct {
	Source   string           `json:"source,omitempty"` // its identity
	Position message.Position `json:"position"`
}

// writer is a connectors.ReplyWriter, and a connectors.StatefulWriter whose state is what was read.
type writer struct {
	sink  *sink
	claim connectors.Claim
	state state

	arrivals  chan arrival
	current   arrival // the batch that is handed out, from next on
	next      int
	lastFound time.Time
	lastList  time.Time
	warned    bool

	life  wait.Lifetime
	feeds sync.WaitGroup
	mu    sync.Mutex // guards readers
	// readers are the open partitions.
	readers map[string]*feed
	// taken is where each partition continues after the last record that was taken. stored is
	// the same, as of the last call of State.
	taken, stored map[string]message.Position
}

// feed reads a partition ahead.
type feed struct {
	connectors.Reader
	partition string
	again     chan struct{} // has a token if an input at its end is to be read again
}

// arrival is what the reader of a partition has read.
type arrival struct {
	partition string
	batch     *message.Batch
	err       error
	began     time.Time // when the reader was asked
}

func newWriter(s *sink, claim connectors.Claim) (*writer, error) {
	w := &writer{
		sink: s, claim: claim, arrivals: make(chan arrival), lastFound: time.Now(),
		readers: map[string]*feed{}, taken: map[string]message.Position{},
	}
	if raw := claim.Record.SinkState; len(raw) > 0 {
		// A different output that had this name may have left state in another format.
		if err := json.Unmarshal(raw, &w.state); err != nil || w.state.Type != s.input.Type {
			w.state = state{}
		}
	}

	w.state.Type, w.state.Input = s.input.Type, s.input.Fingerprint()
	if w.state.Partitions == nil {
		w.state.Partitions = map[string]progress{}
	}

	spec := *claim.Spec
	spec.Input, spec.ExitOnEmpty = s.input.Endpoint, false
	// The batches that ask for records must not have the memory that those need.
	budget := claim.Budget.For("the reader output of route " + claim.Route)
	w.claim.Spec, w.claim.Budget, w.claim.Carryover = &spec, budget.Share(), nil
	w.life = wait.NewLifetime()
	return w, nil
}

// Write implements connectors.PlainWriter.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return w.WriteReply(ctx, batch, i, j, message.NewBatch())
}

// WriteReply implements connectors.ReplyWriter. It fails only before it has taken a record, because
// the call may be repeated.
func (w *writer) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	for m := i; m < j; m++ {
		found, err := w.findRecord(ctx)
		if err != nil && m == i {
			return err
		}

		if err != nil || !found {
			return nil
		}

		replies.AppendFrom(w.current.batch, w.next)
		reply, request := replies.Msg(replies.Len()-1), batch.Msg(m)
		reply.Ordinal, reply.Next = request.Ordinal, request.Next
		w.taken[w.current.partition] = w.current.batch.PositionAfter(w.next)
		w.next++
	}

	return nil
}

// findRecord makes current hold the next record, and reports whether there is one.
func (w *writer) findRecord(ctx context.Context) (bool, error) {
	if w.current.batch != nil && w.next < w.current.batch.Len() {
		return true, nil
	}

	w.releaseCurrent()
	if err := w.openPartitions(ctx); err != nil {
		return false, err
	}

	began := time.Now()
	atEnd, open := map[string]bool{}, w.readAgain()
	silent := time.NewTimer(max(time.Until(w.lastFound.Add(patience)), shortPatience))
	defer silent.Stop()
	for len(atEnd) < open {
		var next arrival
		select {
		case next = <-w.arrivals:
		case <-silent.C:
			return false, nil
		case <-w.life.Done():
			return false, context.Canceled
		case <-ctx.Done():
			return false, ctx.Err()
		}

		switch {
		case errors.Is(next.err, connectors.ErrEndOfInput):
			if !next.began.Before(began) { // else the input may have grown
				atEnd[next.partition] = true
			}
		case next.err != nil:
			w.closeReader(next.partition)
			return false, fmt.Errorf("reader: %w", next.err)
		default:
			w.current, w.lastFound = next, time.Now()
			if next.batch.Len() > 0 {
				return true, nil
			}

			w.releaseCurrent() // all of its records were dropped
		}
	}

	return false, nil
}

// releaseCurrent ends the current batch, which may end with records that were dropped.
func (w *writer) releaseCurrent() {
	if w.current.batch == nil {
		return
	}

	w.taken[w.current.partition] = w.current.batch.End
	w.current.batch.Release()
	w.current, w.next = arrival{}, 0
}

// readAgain lets all partitions at their end be read again. It returns the number of partitions.
func (w *writer) readAgain() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range w.readers {
		wait.Wake(f.again)
	}

	return len(w.readers)
}

// openPartitions opens partitions of the input that aren't open yet. An input that doesn't exist
// yet, such as a file, counts as empty.
func (w *writer) openPartitions(ctx context.Context) error {
	if time.Since(w.lastList) < patience {
		return nil
	}

	w.lastList = time.Now()
	partitions, err := w.sink.source.Partitions(ctx)
	partial, err := idle.SplitPartial(err)
	if partial != nil && !w.warned {
		w.warned = true
		w.claim.Log.Warn("reader: a part of the input can't be listed, and the rest is read", "error", partial)
	}

	if err != nil {
		if connectors.Classify(err) == connectors.ClassPermanent {
			return err
		}

		if !w.warned {
			w.warned = true
			w.claim.Log.Warn("reader: the input can't be listed, and counts as empty until then", "error", err)
		}

		return nil
	}

	for _, partition := range partitions {
		if partition.Node != "" && partition.Node != w.claim.Node {
			continue
		}

		if err := w.openPartition(ctx, partition); err != nil {
			w.lastList = time.Time{}
			return fmt.Errorf("reader: %s: %w", partition.ID, err)
		}
	}

	return nil
}

func (w *writer) openPartition(ctx context.Context, partition connectors.Partition) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.readers[partition.ID] != nil || w.life.Err() != nil {
		return w.life.Err()
	}

	known := w.state.Partitions[partition.ID]
	identity, err := w.sink.source.Identify(ctx, partition, known.Source)
	if err != nil {
		return err
	}

	known.Source = identity
	position, reopened := w.taken[partition.ID]
	if reopened {
		known.Position = position // which may not be stored yet
	}

	w.state.Partitions[partition.ID] = known
	claim := w.claim
	claim.Partition, claim.Resumed = partition, !known.Position.IsZero()
	claim.Record = checkpoint.Record{Source: identity, Position: known.Position}
	reader, err := w.sink.source.Open(ctx, claim)
	if err != nil {
		return err
	}

	if claim.Resumed && !reopened && !w.sink.isShared {
		// The previous run may have ended before it told the input.
		if err := reader.Settle(ctx, known.Position); err != nil {
			w.claim.Log.Warn("reader: position not acknowledged to the input", "partition", partition.ID, "error", err)
		}
	}

	f := &feed{Reader: reader, partition: partition.ID, again: make(chan struct{}, 1)}
	w.readers[partition.ID], w.lastFound = f, time.Now()
	w.feeds.Go(func() { w.readAhead(f) })
	return nil
}

func (f *feed) readGuarded(ctx context.Context) (batch *message.Batch, err error) {
	defer panics.Recover(func(bug error) { err = bug })

	return f.Read(ctx)
}

// readAhead reads a partition until it fails or the writer is closed.
func (w *writer) readAhead(f *feed) {
	for {
		next := arrival{partition: f.partition, began: time.Now()}
		next.batch, next.err = f.readGuarded(w.life)
		select {
		case w.arrivals <- next:
		case <-w.life.Done():
			if next.batch != nil {
				next.batch.Release()
			}

			return
		}

		if next.err == nil {
			continue
		}

		if !errors.Is(next.err, connectors.ErrEndOfInput) {
			return
		}

		if wait.For(w.life, f.again) != nil {
			return
		}
	}
}

// closeReader closes the reader of a partition, which is opened again later.
func (w *writer) closeReader(partition string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if reader := w.readers[partition]; reader != nil {
		_ = reader.Close()
		delete(w.readers, partition)
	}

	if w.sink.input.Capabilities.Resume != route.ResumeAtPosition {
		// The next reader of a queue uses the same numbers for other messages.
		delete(w.taken, partition)
	}
}

// State implements connectors.StatefulWriter.
func (w *writer) State(context.Context) ([]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stored = map[string]message.Position{}
	for id, position := range w.taken {
		w.stored[id] = position
		if w.sink.input.Capabilities.Resume == route.ResumeAtPosition {
			known := w.state.Partitions[id]
			known.Position = position
			w.state.Partitions[id] = known
		}
	}

	return json.Marshal(w.state)
}

// Committed implements connectors.CommitObserver. Only now may the input forget what was taken.
func (w *writer) Committed(ctx context.Context) {
	if w.sink.isShared {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for id, position := range w.stored {
		if reader := w.readers[id]; reader != nil {
			if err := reader.Settle(ctx, position); err != nil {
				w.claim.Log.Warn("reader: position not acknowledged to the input, retrying", "partition", id, "error", err)
			}
		}
	}
}

// Close implements connectors.Writer.
func (w *writer) Close() error {
	w.life.End()
	w.mu.Lock()
	var errs []error
	for id, reader := range w.readers {
		errs = append(errs, reader.Close())
		delete(w.readers, id)
	}

	w.mu.Unlock()
	w.feeds.Wait()
	w.claim.Budget.Close()
	return errors.Join(errs...)
}
