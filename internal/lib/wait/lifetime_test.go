package wait_test

import (
	"context"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

func TestCloseEndsWhatWasLimited(t *testing.T) {
	t.Parallel()
	life := wait.NewLifetime()
	inner := wait.LifetimeWithin(life)
	ctx, cancel := inner.Limit(t.Context())
	defer cancel()
	if ctx.Err() != nil {
		t.Fatal("the context has ended before Close")
	}

	if err := life.Close(); err != nil {
		t.Error(err)
	}

	<-ctx.Done()
	if t.Context().Err() != nil || inner.Err() == nil {
		t.Errorf("caller: %v, inner lifetime: %v", t.Context().Err(), inner.Err())
	}
}

func TestACallEndsWithItsOwnContext(t *testing.T) {
	t.Parallel()
	life := wait.NewLifetime()
	defer life.End()
	caller, end := context.WithCancel(t.Context())
	ctx, cancel := life.Limit(caller)
	defer cancel()
	end()
	<-ctx.Done()
	if life.Err() != nil {
		t.Error("the end of a call has ended the lifetime")
	}
}
