package tracing

import (
	"bytes"
	"cmp"
	"errors"
	"time"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

// Output makes the producer spans of one output in a run. Its zero value does nothing.
type Output struct {
	run      *Run
	endpoint *Endpoint
}

// To returns an output of the run. If endpoint is nil, it only notes refusals in consumer spans.
func (r *Run) To(endpoint *Endpoint) Output { return Output{r, endpoint} }

// Send starts the producer spans of a batch, and writes its traceparents. It is called after all
// middlewares, so that those see the metadata as it was read.
func (o Output) Send(batch *message.Batch) {
	if o.run == nil || o.endpoint == nil {
		return
	}

	o.run.mu.Lock()
	defer o.run.mu.Unlock()

	for i := range batch.Len() {
		o.sendMessage(batch, i)
	}
}

func (o Output) sendMessage(batch *message.Batch, i int) {
	r, ordinal := o.run, batch.Msg(i).Ordinal
	consumer, state := r.spans[r.input].find(ordinal), ""
	parent, hasParent := parentOf(batch, i)
	if !hasParent && consumer != nil {
		parent, state = consumer.Parent, consumer.State // a reply, for example, has other metadata
	} else if !hasParent {
		parent = r.root(ordinal)
	}

	next := Context{TraceID: parent.TraceID, SpanID: spanID(r.seed, ordinal, o.endpoint), flags: parent.flags}
	if r.tracer.options.Sampler.samples(parent) {
		if next.flags |= flagSampled; !o.joinSpan(batch, i, parent, consumer) {
			return
		}
	} else if hasParent {
		return
	}

	if !o.endpoint.Propagates || r.tracer.options.KeepsParents {
		return
	}

	// An unsampled record gets a traceparent too, or the next hop would start a trace halfway.
	var text [parentBytes]byte
	putMeta(batch, i, ParentKey, next.appendParent(text[:0]))
	if state != "" {
		putMeta(batch, i, StateKey, []byte(state))
	} else if stale, _ := findMeta(batch, i, StateKey); stale != nil && !hasParent {
		batch.RemoveMeta(i, func(name []byte) bool { return bytes.Equal(name, stale) })
	}
}

// joinSpan adds message i to the producer span of its record. It returns false if that span is in another
// trace, as with the messages of unpack.
func (o Output) joinSpan(batch *message.Batch, i int, parent Context, consumer *Span) bool {
	ordinal := batch.Msg(i).Ordinal
	if span := o.run.spans[o.endpoint].find(ordinal); span != nil {
		span.Messages++
		return span.Parent.TraceID == parent.TraceID
	}

	// A middleware may have found the traceparent, for example in a column of an outbox.
	if consumer != nil && consumer.Parent.IsRoot() && !consumer.hasChildren && !parent.IsRoot() {
		consumer.Parent, consumer.State = parent, stateOf(batch, i)
	}

	span := o.run.open(o.endpoint, batch, ordinal, parent)
	if span == nil {
		return true // a traceparent must not depend on the load
	}

	span.ID = spanID(o.run.seed, ordinal, o.endpoint)
	if consumer != nil && consumer.Parent.TraceID == parent.TraceID {
		span.Parent.SpanID, span.State, consumer.hasChildren = consumer.ID, consumer.State, true
	} else if !parent.IsRoot() {
		span.State = stateOf(batch, i)
	}

	return true
}

// Attempted notes the result of one attempt to write the messages [from, to).
func (o Output) Attempted(batch *message.Batch, from, to int, err error) {
	if o.run == nil {
		return
	}

	o.run.mu.Lock()
	defer o.run.mu.Unlock()

	spans, now := o.run.spans[o.endpoint], time.Now()
	if len(spans) == 0 {
		return
	}

	var failed []fault.RowError
	if rows, ok := errors.AsType[*fault.RowsError](err); ok {
		failed, err = rows.Rows, nil
	}

	for i := from; i < to; i++ {
		spans.find(batch.Msg(i).Ordinal).noteAttempt(err, false, now)
	}

	for _, row := range failed {
		spans.find(batch.Msg(row.Index).Ordinal).noteAttempt(row.Err, !row.IsRetryable(), now)
	}
}

// noteAttempt does nothing if s is nil.
func (s *Span) noteAttempt(err error, isBadRecord bool, now time.Time) {
	if s == nil {
		return
	}

	s.End, s.Outcome, s.ErrorClass = now, Done, ""
	if err == nil {
		return
	}

	s.FailedAttempts++
	if s.Outcome, s.ErrorClass = Failed, string(fault.Classify(err)); isBadRecord {
		s.ErrorClass = string(fault.ClassData)
	}
}

// Refused marks the spans of a bad record as failed. step may be "".
func (o Output) Refused(ordinal int64, outcome Outcome, step string) {
	if o.run == nil {
		return
	}

	o.run.mu.Lock()
	defer o.run.mu.Unlock()

	class := string(fault.ClassData)
	for _, endpoint := range [...]*Endpoint{o.endpoint, o.run.input} {
		if span := o.run.spans[endpoint].find(ordinal); span != nil {
			class = cmp.Or(span.ErrorClass, class)
			span.Outcome, span.ErrorClass, span.RefusedBy = outcome, class, step
		}
	}
}

// Durable ends the spans of the records that the output's own position has passed.
func (o Output) Durable(position message.Position) {
	if o.run == nil {
		return
	}

	o.run.mu.Lock()
	defer o.run.mu.Unlock()

	now := time.Now()
	for _, span := range o.run.spans[o.endpoint].before(position) {
		span.end(Done, "", now)
	}
}
