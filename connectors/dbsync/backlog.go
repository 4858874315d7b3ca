package dbsync

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db"
)

var _ connectors.LogHolder = (*source)(nil)

// Backlogs implements connectors.Backlogger. It counts the bytes of the source's log after each position, if
// the system can tell them. The time is an estimate.
func (s *source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	end, err := s.sync.Source.Now(ctx)
	if err != nil {
		return nil, err
	}

	backlogs := make([]connectors.Backlog, len(from))
	for i, committed := range from {
		position := db.Position(committed.Position.Token) // empty during the first copy
		isWaiting := func(end db.Position) (bool, error) {
			return position == "" || !s.sync.Source.HasReached(position, end), nil
		}
		if waits, _ := isWaiting(end); !waits {
			s.trails.Forget(committed.Partition.ID)
			continue
		}

		backlogs[i].Count = -1
		backlogs[i].Since, _ = s.trails.Of(committed.Partition.ID).Since(end, isWaiting)
		if measurer, ok := s.sync.Source.(db.Measurer); ok && position != "" {
			backlogs[i].Count = measurer.Distance(position, end)
		}
	}

	return backlogs, nil
}

// RetainedLog implements connectors.LogHolder.
func (s *source) RetainedLog(ctx context.Context) (int64, error) { return s.slot.RetainedLog(ctx) }
