package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// commitWatch is how long Health waits for a commit, if no server can tell whether the sync runs.
const commitWatch = 2 * time.Second

// Health is what the two servers say about a sync at this moment.
type Health struct {
	// IsRunning is nil if they can't tell.
	IsRunning *bool `json:"running"`
	// LagBytes is the source's log after the position, or -1 if that is unknown. Behind measures it in another unit then.
	LagBytes int64  `json:"lag_bytes"`
	Behind   string `json:"behind,omitempty"`
	// StartsOver means that the sync was asked to give up its position.
	StartsOver bool `json:"starts_over,omitempty"`
	// Obstacle says why the sync can't continue with this source, or why the source couldn't be asked.
	Obstacle error `json:"-"`
}

// Health disturbs no running sync. Its error is about the target.
func (s *Sync) Health(ctx context.Context) (health Health, err error) {
	health.LagBytes = -1
	err = s.store().WithState(ctx, func(session db.Session, known *state.State) (err error) {
		if known.IsFinished {
			health.IsRunning = new(false)
			return nil
		}

		asking, cancel := context.WithTimeout(ctx, check.SourceTimeout)
		defer cancel()

		log, obstacle := s.inspectLog(asking, session, known)
		health.Behind, health.Obstacle, health.StartsOver = log.Behind, obstacle, sides.NextIntent(known) == sides.ToStartOver
		if measurer, ok := s.Source.(db.Measurer); ok && obstacle == nil && known.Position != "" {
			var now db.Position
			if now, health.Obstacle = s.Source.Now(asking); health.Obstacle == nil {
				health.LagBytes = measurer.Distance(known.Position, now)
			}
		}

		health.IsRunning, err = findRun(ctx, session, known, log)
		return err
	})

	return health, err
}

// CheckLog returns an error if the sync has begun, and the source no longer has the changes that it needs.
func (s *Sync) CheckLog(ctx context.Context) error {
	err := s.store().WithState(ctx, func(session db.Session, known *state.State) error {
		_, err := s.inspectLog(ctx, session, known)
		return err
	})
	if errors.Is(err, state.ErrNoSync) {
		return nil
	}

	return err
}

func (s *Sync) inspectLog(ctx context.Context, session db.Session, known *state.State) (log db.LogState, err error) {
	_, err = s.sides().RecognizeSource(ctx, known, sides.NextIntent(known))
	inspector, ok := s.Source.(db.Inspector)
	if err != nil || !ok || known.Position == "" || sides.NextIntent(known) == sides.ToStartOver {
		return log, err
	}

	if log, err = inspector.InspectLog(ctx, known.Slot, known.Delivered()); err == nil && known.Gap != "" {
		return log, s.explainGap(ctx, known, &fault.Error{Class: fault.ClassGap, Err: errors.New("the last run has stopped: " + known.Gap)})
	}

	if fault.Classify(err) != fault.ClassGap {
		return log, err
	}

	// A running sync lets the source delete its log, perhaps just after the position was read.
	if later, err := state.Load(ctx, session, state.HeadItem); err != nil || later.Position != known.Position {
		return log, err
	}

	return log, s.explainGap(ctx, known, err)
}

// findRun asks the target for its sessions. Otherwise a stream or a commit shows a run.
func findRun(ctx context.Context, session db.Session, known *state.State, log db.LogState) (isRunning *bool, err error) {
	if finder, ok := session.(db.RunFinder); ok {
		if hasRun, err := finder.HasRun(ctx); !errors.Is(err, errors.ErrUnsupported) {
			return &hasRun, err
		}
	}

	// A run has no stream during its first copy.
	if log.IsRead || log.IsUnread && !known.Has((*state.Table).IsPending) {
		return &log.IsRead, nil
	}

	if err := wait.Sleep(ctx, commitWatch); err != nil {
		return nil, err
	}

	later, err := state.Load(ctx, session)
	if err != nil {
		return nil, err
	}

	hasCopied := later.Has(func(table *state.Table) bool {
		before := known.Tables[table.Name]
		return before == nil || statusOf(before).Copied != statusOf(table).Copied
	})
	if hasCopied || later.Position != known.Position {
		return new(true), nil
	}

	return nil, nil
}

// UnreadSlots returns the slots in the source that nobody reads, except this sync's.
func (s *Sync) UnreadSlots(ctx context.Context) ([]db.UnreadSlot, error) {
	lister, ok := s.Source.(db.SlotLister)
	if !ok {
		return nil, nil
	}

	ctx, cancel := context.WithTimeout(ctx, check.SourceTimeout)
	defer cancel()

	slots, err := lister.UnreadSlots(ctx)
	if err != nil || len(slots) == 0 {
		return nil, err
	}

	// Without the target, the sync's own slot would look like any other.
	status, err := s.Status(ctx)
	if err != nil {
		return nil, err
	}

	return slices.DeleteFunc(slots, func(slot db.UnreadSlot) bool { return slot.Name == status.Slot && !status.IsFinished }), nil
}
