package pipeline

import (
	"context"
	"errors"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
)

// When a frozen node wakes up, the closed gate may end one loop before the fence refuses the write of another.
func TestRefusedWriteOutranksTheClosedGate(t *testing.T) {
	gateClosed, refused := errors.New("gate closed"), &checkpoint.FencedError{Epoch: 1, Stored: 2}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(gateClosed)

	r := &run{}
	first := r.recoverPanic(ctx.Err)()
	if err := r.endCause(ctx, first); err != gateClosed {
		t.Errorf("without a refusal: %v", err)
	}

	_ = r.recoverPanic(func() error { return refused })()
	if err := r.endCause(ctx, first); err != refused {
		t.Errorf("with a refusal: %v", err)
	}
}
