package verify

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica/state"
)

const (
	pollPace = 20 * time.Millisecond
	// movingPatience is how many times longer a sync may take if its position moves.
	movingPatience = 6
)

// tracker waits for the sync, wherever that runs.
type tracker struct {
	source   db.Source
	session  db.Session
	patience time.Duration

	// state and position are from the end of the last wait. lapse is the last state after a wait in vain.
	state, lapse SyncState
	position     db.Position
	// missed is the goal of the last wait in vain.
	missed db.Position
}

// catchUp waits until the target has all that the source has committed by now. After a wait in vain, it waits
// again only if the sync has recovered. Otherwise each table would take as long.
func (t *tracker) catchUp(ctx context.Context) (SyncState, error) {
	if t.state == SyncNone {
		return SyncNone, nil
	}

	position, err := state.ReadPosition(ctx, t.session)
	if err != nil {
		return "", err
	}

	if t.state == SyncStopped && position == t.position || t.state == SyncBehind && !t.hasReached(position, t.missed) {
		return t.state, nil
	}

	goal, err := t.source.Now(ctx)
	if err != nil {
		return "", err
	}

	t.position = position
	if t.state, err = t.await(ctx, goal); t.state != SyncCurrent {
		t.lapse, t.missed = t.state, goal
	}

	return t.state, err
}

func (t *tracker) hasReached(position, goal db.Position) bool {
	return position != "" && t.source.HasReached(position, goal)
}

func (t *tracker) await(ctx context.Context, goal db.Position) (SyncState, error) {
	began := time.Now()
	for moved := began; !t.hasReached(t.position, goal); {
		switch {
		case time.Since(moved) > t.patience:
			return SyncStopped, nil
		case time.Since(began) > movingPatience*t.patience:
			return SyncBehind, nil
		}

		if err := wait.Sleep(ctx, max(pollPace, time.Since(began)/200)); err != nil {
			return "", err
		}

		position, err := state.ReadPosition(ctx, t.session)
		if err != nil {
			return "", err
		}

		if position != t.position {
			t.position, moved = position, time.Now()
		}
	}

	return SyncCurrent, nil
}
