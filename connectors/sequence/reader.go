package sequence

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/message"
)

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	from, err := decodePosition(claim.Record.Position)
	if err != nil {
		return nil, err
	}

	if from.phase >= len(s.inputs) {
		return nil, remedy.Advice(remedy.PositionUnusable).Attach(connectors.Permanent(fmt.Errorf("sequence: the position is in endpoint %d of %d", from.phase+1, len(s.inputs)), ""))
	}

	r := &reader{source: s, claim: claim}
	if claim.Record.Position.IsZero() {
		// Later inputs must retain the records that arrive while earlier ones are read.
		for i := 1; i < len(s.inputs); i++ {
			pinned, err := r.openPhase(ctx, position{phase: i})
			if err == nil {
				err = pinned.Close()
			}

			if err != nil {
				return nil, err
			}
		}
	}

	if r.current, err = r.openPhase(ctx, from); err != nil {
		return nil, err
	}

	return r, nil
}

// reader is a connectors.Reader.
type reader struct {
	source *source
	claim  connectors.Claim

	mu      sync.Mutex
	closed  bool
	current *phase
	// ended are earlier phases that have not heard yet that all of their records are durable.
	ended []*phase
}

// phase is an open input.
type phase struct {
	connectors.Reader
	number int
	source string // the identity of the input
	end    message.Position
}

// firstNumber is added to the record numbers of a phase, so that no two records have the same.
func (p *phase) firstNumber() int64 { return int64(p.number) << phaseBits }

func (p *phase) at(inner message.Position) message.Position {
	return position{phase: p.number, source: p.source, inner: inner}.encode()
}

func (r *reader) openPhase(ctx context.Context, from position) (*phase, error) {
	input := r.source.inputs[from.phase]
	partition, err := r.source.partitionOf(ctx, from.phase)
	if err != nil {
		return nil, err
	}

	identity, err := input.Identify(ctx, partition, from.source)
	if err != nil {
		return nil, r.source.describe(from.phase, err)
	}

	p := &phase{number: from.phase, source: identity, end: from.inner}
	spec := *r.claim.Spec
	spec.Input = r.source.config.Endpoints[from.phase].Endpoint
	spec.ExitOnEmpty = spec.ExitOnEmpty || from.phase < len(r.source.inputs)-1
	claim := r.claim
	claim.Spec, claim.Partition, claim.Resumed = &spec, partition, !from.inner.IsZero()
	claim.Record = checkpoint.Record{Source: identity, Position: from.inner}
	claim.Late = claim.Late || from.phase > 0 // nothing may be missing between two phases
	if reject := r.claim.Reject; reject != nil {
		claim.Reject = func(ctx context.Context, bad connectors.BadRecord) error {
			bad.Ordinal += p.firstNumber()
			return reject(ctx, bad)
		}
	}

	if p.Reader, err = input.Open(ctx, claim); err != nil {
		return nil, r.source.describe(from.phase, err)
	}

	return p, nil
}

// Read implements connectors.Reader.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	for {
		current := r.current // only Read changes it
		batch, err := current.Read(ctx)
		switch {
		case err == nil:
			current.adopt(batch)
			return batch, nil
		case !errors.Is(err, connectors.ErrEndOfInput) || current.number == len(r.source.inputs)-1:
			return nil, err
		}

		next, err := r.openPhase(ctx, position{phase: current.number + 1})
		if err != nil {
			return nil, err
		}

		r.claim.Log.Info("sequence: the next endpoint begins", "endpoint", next.number+1, "of", len(r.source.inputs))
		r.mu.Lock()
		if r.closed {
			r.mu.Unlock()
			_ = next.Close()
			return nil, context.Canceled
		}

		r.ended, r.current = append(r.ended, current), next
		r.mu.Unlock()
	}
}

// adopt turns the positions and numbers of a batch into those of the sequence.
func (p *phase) adopt(batch *message.Batch) {
	p.end = batch.End
	batch.From, batch.End = p.at(batch.From), p.at(batch.End)
	for i := range batch.Len() {
		batch.Msg(i).Ordinal += p.firstNumber()
	}

	if batch.Positions != nil {
		batch.Positions = &positions{phase: p, inner: batch.Positions}
	}
}

// positions is a message.Positioner.
type positions struct {
	phase *phase
	inner message.Positioner
}

// After implements message.Positioner.
func (p *positions) After(m *message.Message) message.Position {
	original := *m
	original.Ordinal -= p.phase.firstNumber()
	return p.phase.at(p.inner.After(&original))
}

// Settle implements connectors.Reader. A phase is closed when all of its records are durable.
func (r *reader) Settle(ctx context.Context, durable message.Position) error {
	at, err := decodePosition(durable)
	if err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.ended) > 0 && r.ended[0].number < at.phase {
		ended := r.ended[0]
		if err := ended.Settle(ctx, ended.end); err != nil {
			return r.source.describe(ended.number, err)
		}

		if err := connectors.Finish(ctx, ended.Reader); err != nil {
			return r.source.describe(ended.number, err)
		}

		_ = ended.Close()
		r.ended = r.ended[1:]
	}

	for _, p := range append(r.ended, r.current) {
		if p.number == at.phase {
			return p.Settle(ctx, at.inner)
		}
	}

	return nil
}

// Finish implements connectors.Finisher.
func (r *reader) Finish(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range append(r.ended, r.current) {
		if err := connectors.Finish(ctx, p.Reader); err != nil {
			return r.source.describe(p.number, err)
		}
	}

	return nil
}

// Lag implements connectors.Reader. It is that of the input that is being read.
func (r *reader) Lag() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current.Lag()
}

// Close implements connectors.Reader.
func (r *reader) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	errs := []error{r.current.Close()}
	for _, p := range r.ended {
		errs = append(errs, p.Close())
	}

	return errors.Join(errs...)
}

// NameRecord implements recordname.Namer.
func (p *positions) NameRecord(m *message.Message) string {
	return recordname.Shifted(p.inner, m, p.phase.firstNumber())
}
