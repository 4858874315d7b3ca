package postgrescdc

import (
	"context"
	"regexp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/lagtrail"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
)

var _ connectors.LogHolder = (*source)(nil)

// Backlogs returns the bytes of the server's log after each position. Some of them may
// belong to other tables. The time is an estimate.
func (s *source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	session, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer session.conn.Close(ctx)

	end, err := session.logEnd(ctx)
	if err != nil {
		return nil, err
	}

	backlogs := make([]connectors.Backlog, len(from))
	for i, committed := range from {
		backlogs[i].Count = -1
		if at, err := decodePosition(committed.Position); err == nil && at.lsn > 0 {
			backlogs[i].Count = int64(max(end, at.lsn) - at.lsn)
			backlogs[i].Since = lagtrail.SinceOffset(&s.trails, committed.Partition.ID, int64(at.lsn), int64(end))
		}
	}

	return backlogs, nil
}

// RetainedLog implements connectors.LogHolder.
func (s *source) RetainedLog(ctx context.Context) (int64, error) {
	if s.config.Consume == "snapshot" {
		return -1, nil
	}

	conn, err := s.connectForQueries(ctx)
	if err != nil {
		return 0, err
	}
	defer conn.Close(ctx)

	bytes, err := dial.RetainedWAL(ctx, conn, "^"+regexp.QuoteMeta(s.config.SlotName)+"$")
	return bytes, s.wrapError("measure slot "+s.config.SlotName, err)
}
