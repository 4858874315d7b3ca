package preview

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Scanner reads whole partitions as one output would get them. Like a preview, it changes nothing. It skips
// bad records, and keeps duplicates that a step would remove. It is safe for concurrent use.
type Scanner struct {
	previewer *previewer
	source    connectors.Source
	steps     []route.Middleware // from last to first
}

var errCannotScan = errors.New("a switch or a step of the route can't run a second time")

// OpenScanner fails if a scan could have effects, or would give other records than the route. The secrets of
// spec must have been read.
func OpenScanner(spec *route.Spec, leg route.OutputLeg, registry *connectors.Registry, env connectors.Env) (_ *Scanner, err error) {
	p := newPreviewer(spec, Options{Registry: registry, Env: env, Log: slog.New(slog.DiscardHandler), Limit: spec.BatchSize})
	p.spec.OnError = route.OnErrorDrop
	if err := p.prepareInput(); err != nil {
		return nil, err
	}

	s := &Scanner{previewer: p}
	for _, endpoint := range slices.Backward(slices.Concat([]*route.Endpoint{&spec.Input}, leg.Through, []*route.Endpoint{leg.Endpoint})) {
		if err := s.addSteps(endpoint); err != nil {
			return nil, err
		}
	}

	if s.source, err = registry.Source(p.spec, p.Env); err != nil {
		return nil, err
	}

	return s, nil
}

func (s *Scanner) addSteps(endpoint *route.Endpoint) error {
	switch endpoint.Config.(type) {
	case route.Chooser, route.Requester:
		return errCannotScan
	}

	for _, m := range endpoint.Middlewares {
		declared, _ := s.previewer.Registry.Middleware(m.Type)
		_, isIsolated := s.previewer.isolated.Middleware(m.Type)

		switch step := declared.Capabilities(m.Config); {
		case !step.Edits && (!step.Drops || step.Remembers):
		case !isIsolated, step.CallsOut, step.Remembers, step.Codec && step.Binary:
			return errCannotScan
		default:
			s.steps = append(s.steps, m)
		}
	}

	return nil
}

// HasSteps reports whether messages may differ from those of the input.
func (s *Scanner) HasSteps() bool { return len(s.steps) > 0 }

// Partitions lists the partitions of the input.
func (s *Scanner) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	return s.previewer.listPartitions(ctx, s.source)
}

// Scan passes the batches of a partition to take, until that returns false. A batch is valid only during the call.
func (s *Scanner) Scan(ctx context.Context, partition connectors.Partition, take func(*message.Batch) bool) (err error) {
	p := s.previewer
	claim := (&partitionPreview{previewer: p}).newClaim(partition)
	claim.Reject = func(context.Context, connectors.BadRecord) error { return nil }
	claim.Budget = claim.Budget.Share()
	defer claim.Budget.Close()

	if claim.Record.Source, err = s.source.Identify(ctx, partition, ""); err != nil {
		return err
	}

	reader, err := p.Registry.OpenReader(ctx, p.spec, s.source, claim)
	if err != nil {
		return err
	}
	defer reader.Close()

	stages, err := p.isolated.Stages(p.spec, s.steps, nil, p.Env)
	for _, stage := range stages {
		defer stage.Close()
	}

	if err != nil {
		return err
	}

	steps := make([]connectors.Middleware, len(stages))
	for i, stage := range stages {
		if steps[i], err = stage.Open(ctx, claim); err != nil {
			return err
		}

		defer steps[i].Close()
	}

	return scanBatches(ctx, reader, steps, take)
}

func scanBatches(ctx context.Context, reader connectors.Reader, steps []connectors.Middleware, take func(*message.Batch) bool) error {
	for ctx.Err() == nil {
		batch, err := reader.Read(ctx)
		if errors.Is(err, connectors.ErrEndOfInput) {
			return nil
		} else if err != nil {
			return err
		}

		err = runSteps(ctx, steps, batch)
		wantsMore := err == nil && take(batch)
		if batch.Release(); !wantsMore {
			return err
		}
	}

	return ctx.Err()
}

func runSteps(ctx context.Context, steps []connectors.Middleware, batch *message.Batch) error {
	for _, step := range steps {
		err := step.Process(ctx, batch)
		if refused, ok := errors.AsType[*connectors.RowsError](err); ok {
			batch.DropRows(lists.Map(refused.Rows, func(row connectors.RowError) int { return row.Index }))
		} else if err != nil {
			return err
		}
	}

	return nil
}

// Close closes the input.
func (s *Scanner) Close() error { return s.source.Close() }
