package tracing

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

// Run holds the open spans of one run of a partition, or of one call. It is safe for concurrent use. A nil
// Run does nothing.
//
// The ids in a traceparent are derived from the record's identity, if it has one. So a message that is sent
// again after a crash is the same, and a receiver can recognize the repeat.
type Run struct {
	tracer *Tracer
	origin *Origin
	input  *Endpoint
	// seed is the same in all runs that give a record the same ordinal. runSeed differs.
	seed, runSeed xxh3.Uint128
	idleCalls     sync.Pool

	mu    sync.Mutex
	spans map[*Endpoint]spanList
}

// Begin starts a run. identity is "" if another run may number the records differently.
func (t *Tracer) Begin(origin Origin, input *Endpoint, identity message.Identity) *Run {
	r := &Run{tracer: t, origin: &origin, input: input, spans: map[*Endpoint]spanList{}}
	if r.reseed(); identity != "" {
		r.seed = xxh3.HashString128(string(identity))
	}

	return r
}

func (r *Run) reseed() {
	r.runSeed = xxh3.Uint128{Hi: rand.Uint64(), Lo: rand.Uint64()} // #nosec G404 -- ids of traces are no secrets
	r.seed = r.runSeed
}

// BeginCall returns the Run of a caller that is served beside others. Pass it to EndCall.
func (r *Run) BeginCall() *Run {
	if r == nil {
		return nil
	}

	call, ok := r.idleCalls.Get().(*Run)
	if !ok {
		return r.tracer.Begin(*r.origin, r.input, "")
	}

	call.reseed()

	return call
}

// EndCall ends the spans of a call. err is nil if each of its records has an outcome.
func (r *Run) EndCall(call *Run, err error) {
	if r == nil {
		return
	}

	if err == nil {
		call.export(Done, "", allSpans)
	} else {
		call.End(err)
	}

	r.idleCalls.Put(call)
}

func deriveID(seed xxh3.Uint128, ordinal int64, purpose string) [16]byte {
	var text [32]byte
	for i, word := range [...]uint64{seed.Hi, seed.Lo, uint64(ordinal), xxh3.HashString(purpose)} {
		binary.BigEndian.PutUint64(text[8*i:], word)
	}

	return xxh3.Hash128(text[:]).Bytes()
}

func spanID(seed xxh3.Uint128, ordinal int64, endpoint *Endpoint) [8]byte {
	id := deriveID(seed, ordinal, endpoint.Output)
	return [8]byte(id[:])
}

// root returns the start of a trace for a record without a traceparent.
func (r *Run) root(ordinal int64) Context {
	return Context{TraceID: deriveID(r.seed, ordinal, "\x00trace")}
}

// open adds a span for a record of batch. It returns nil if there is no room, or if the record has one.
func (r *Run) open(endpoint *Endpoint, batch *message.Batch, ordinal int64, parent Context) *Span {
	at, exists := r.spans[endpoint].search(ordinal)
	if exists || !r.tracer.reserve() {
		return nil
	}

	span := &Span{Origin: r.origin, Endpoint: endpoint, Parent: parent, ID: spanID(r.runSeed, ordinal, endpoint), Start: time.Now(),
		Ordinal: ordinal, Messages: 1, from: batch.From.Sort, until: batch.End.Sort}
	r.spans[endpoint] = slices.Insert(r.spans[endpoint], at, span)

	return span
}

// Read starts the consumer spans of a batch.
func (r *Run) Read(batch *message.Batch) {
	if r == nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	for i := range batch.Len() {
		ordinal := batch.Msg(i).Ordinal
		parent, hasParent := parentOf(batch, i)
		if !hasParent {
			parent = r.root(ordinal)
		}

		if !r.tracer.options.Sampler.samples(parent) {
			continue
		}

		if span := r.open(r.input, batch, ordinal, parent); span != nil && hasParent {
			span.State = stateOf(batch, i)
		}
	}
}

// Unreadable starts the span of a record that the reader of batch has sent to the dlq.
func (r *Run) Unreadable(batch *message.Batch, ordinal int64, step string) {
	if r == nil || !r.tracer.options.Sampler.samples(r.root(ordinal)) {
		return
	}

	r.mu.Lock()
	r.open(r.input, batch, ordinal, r.root(ordinal))
	r.mu.Unlock()

	r.To(nil).Refused(ordinal, DeadLettered, step)
}

// Durable exports the spans of the records that a position of the route has passed.
func (r *Run) Durable(position message.Position) {
	if r != nil {
		r.export(Done, "", func(spans spanList) spanList { return spans.before(position) })
	}
}

// End exports the remaining spans. err has ended the run, and may be nil.
func (r *Run) End(err error) {
	if r == nil {
		return
	}

	class := ""
	if err != nil && !errors.Is(err, context.Canceled) {
		class = string(fault.Classify(err))
	}

	r.export(Returned, class, allSpans)
}

func allSpans(spans spanList) spanList { return spans }

// export ends the first spans of each endpoint. outcome and class apply to those that have none.
func (r *Run) export(outcome Outcome, class string, first func(spanList) spanList) {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	for endpoint, spans := range r.spans {
		if endpoint != r.input {
			for _, span := range first(spans) {
				r.endProducer(span, outcome, class, now)
			}
		}
	}

	for _, span := range first(r.spans[r.input]) {
		span.end(outcome, class, now)
	}

	for endpoint, spans := range r.spans {
		ended := first(spans)
		r.tracer.enqueue(ended)
		clear(ended)
		r.spans[endpoint] = spans[len(ended):]
	}
}

// endProducer also makes the consumer span last as long as its latest write. The checkpoint may come much later.
func (r *Run) endProducer(span *Span, outcome Outcome, class string, now time.Time) {
	if outcome == Returned && span.Outcome != Done {
		span.ID = spanID(r.runSeed, span.Ordinal, span.Endpoint) // the next run needs the id in the traceparent
	}

	span.end(outcome, class, now)
	if consumer := r.spans[r.input].find(span.Ordinal); consumer != nil && span.End.After(consumer.End) {
		consumer.End = span.End
	}
}

func (s *Span) end(outcome Outcome, class string, now time.Time) {
	if s.Outcome == "" {
		s.Outcome, s.ErrorClass = outcome, class
	}

	s.End = cmp.Or(s.End, now)
}
