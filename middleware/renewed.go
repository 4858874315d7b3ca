package middleware

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/step/joined"
	"github.com/mqbridge/mqb/internal/step/sparecpu"
	"github.com/mqbridge/mqb/message"
)

// largeRecordBytes is the size from which a record enlarges the buffers of a step too much to keep them.
const largeRecordBytes = 1 << 20

// bytesPerMessage is about what a batch needs for a message besides its bytes.
const bytesPerMessage = 128

// renewing makes a step drop all its buffers after a large record: a new worker takes the place of the old one.
// That suits pure steps, and codecs, which only repeat their warnings then. Other steps use growth.Trim.
func renewing(t connectors.MiddlewareType) connectors.MiddlewareType {
	newStage := t.New
	if newStage == nil {
		return t
	}

	t.New = func(config any, site connectors.Site) (connectors.Stage, error) {
		stage, err := newStage(config, site)
		if declared := t.Capabilities(config); err == nil && (declared.Pure || declared.Codec) {
			stage = renewingStage{stage}
		}

		return stage, err
	}

	return t
}

type renewingStage struct{ connectors.Stage }

// Open implements connectors.Stage.
func (s renewingStage) Open(ctx context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	step, err := s.Stage.Open(ctx, claim)
	if err != nil {
		return nil, err
	}

	return &renewingStep{Middleware: step, stage: s.Stage, claim: claim}, nil
}

type renewingStep struct {
	connectors.Middleware
	stage connectors.Stage
	claim connectors.Claim
}

// GrowthMeter implements growth.Metered.
func (s *renewingStep) GrowthMeter() *growth.Meter { return growth.MeterOf(s.Middleware) }

// JoinedStep implements joined.Joiner. Large records are never joined.
func (s *renewingStep) JoinedStep() joined.Step { return joined.StepOf(s.Middleware) }

// Process implements connectors.Middleware. If no new worker opens, the old one continues.
func (s *renewingStep) Process(ctx context.Context, b *message.Batch) error {
	wasLarge := isLarge(b)
	err := s.Middleware.Process(ctx, b)

	// The capacity shows what was built for a refused record.
	if wasLarge || isLarge(b) || err != nil && cap(b.Arena) > maxSpareBytes {
		if fresh, err := s.stage.Open(sparecpu.ForWorker(ctx), s.claim); err == nil {
			_ = s.Close() // it has only memory
			s.Middleware = fresh
		}
	}

	return err
}

// isLarge also reports a large batch of small records, since a step may still point into it.
func isLarge(b *message.Batch) bool {
	for i := 0; b.Bytes() > largeRecordBytes && i < b.Len(); i++ {
		if len(b.Payload(i))+len(b.Key(i)) > largeRecordBytes {
			return true
		}
	}

	return b.Bytes()+b.Len()*bytesPerMessage > growth.MaxSpareBytes
}
