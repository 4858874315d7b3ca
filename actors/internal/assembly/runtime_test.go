package assembly

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// One partition creates the runtime of a route for all. The others must be able to stop while it
// waits for a database that doesn't respond.
func TestStopIsNotHeldUpByAnotherPartitionThatConnects(t *testing.T) {
	building := make(chan struct{})
	end := make(chan struct{})
	rs := NewPool(Config{Registry: connectors.NewRegistry([]connectors.Type{{
		EndpointType: route.EndpointType{Name: "slow"},
		NewSource: func(any, connectors.Site) (connectors.Source, error) {
			close(building)
			<-end
			return nil, errors.New("gone")
		},
	}}, nil)})
	spec := &route.Spec{Name: "r", Input: route.Endpoint{Type: "slow"}, Output: route.Endpoint{Type: "slow"}}
	first := make(chan struct{})
	go func() {
		defer close(first)
		_, _, _ = rs.Acquire(context.Background(), "uid", 1, spec)
	}()
	<-building
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	second := make(chan error, 1)
	go func() { _, _, err := rs.Acquire(ctx, "uid", 1, spec); second <- err }()
	select {
	case err := <-second:
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	case <-time.After(30 * time.Second):
		t.Error("waits for the other one")
	}

	close(end)
	<-first
}
