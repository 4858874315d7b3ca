package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// ErrStillWritten means that the source got changes while the sync was being finished.
var ErrStillWritten = errors.New("the source is still being written")

func stillWritten(what string) error {
	return fault.Permanent(fmt.Errorf("%w: %s changed just now", ErrStillWritten, what), "stop the applications that write to it, and run the command again")
}

func (f Finishing) requireSilence(ctx context.Context) error {
	rows, err := f.Drain(ctx)
	if err == nil && rows > 0 && !f.allowsWrites {
		return stillWritten(wording.Count(rows, "row"))
	}

	return err
}

// requireSilentLog is requireSilence after the final steps, when the target can't take changes. It only reads the log.
func (f *finishRun) requireSilentLog(ctx context.Context, term *tenure, with Finishing) error {
	goal, err := f.Source.Now(ctx)
	if err != nil || with.allowsWrites || f.Source.HasReached(term.state.Position, goal) {
		return err
	}

	stream, err := f.Source.Follow(ctx, term.state.Slot, term.state.Position)
	if err != nil {
		return err
	}
	defer stream.Close()

	followed := term.state.followedByID()
	for {
		switch event, err := stream.Next(ctx); {
		case err != nil:
			return err
		case event.Kind == db.EventCommit:
			if f.Source.HasReached(db.Position(event.Position), goal) {
				return nil
			}
		case event.Kind != db.EventAltered && followed[event.Table.ID] != nil:
			return stillWritten(followed[event.Table.ID].Live.Name.String())
		}
	}
}
