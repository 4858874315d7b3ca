package replica

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// FindSlot returns the name of the sync's slot, which no other sync has. It is "" if the target has no such sync.
func (s *Sync) FindSlot(ctx context.Context) (slot string, err error) {
	err = s.store().withState(ctx, func(_ db.Session, known *state) error {
		slot = known.Slot
		return nil
	})
	if errors.Is(err, ErrNoSync) {
		err = nil
	}

	return slot, err
}

// EndRoute is End for a sync that a route has run last. It returns a fault.KeptError if another route or
// a command has taken the sync over.
func (s *Sync) EndRoute(ctx context.Context, routeUID string) error {
	err := s.store().withState(ctx, func(_ db.Session, known *state) error {
		if known.Route != routeUID {
			return fault.KeptError("another route or mqbctl sync has run it last")
		}

		return nil
	})

	switch {
	case errors.Is(err, ErrNoSync):
		return fault.KeptError("the target has no state of it")
	case err != nil:
		return err
	}

	return s.End(ctx, false)
}
