package filesource

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
)

var _ connectors.Backlogger = (*Source)(nil)

// Backlogs implements connectors.Backlogger and counts bytes, like Reader.Lag. Positions in a
// compressed or encrypted file count bytes of its text, so only a reader can tell how much is left.
func (s *Source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	out := make([]connectors.Backlog, len(from))
	for i, c := range from {
		if err := ctx.Err(); err != nil {
			return nil, err
		}

		out[i].Count = s.countBacklog(c)
	}

	return out, nil
}

func (s *Source) countBacklog(c connectors.Committed) int64 {
	name, err := s.FilePath(c.Partition)
	if err != nil {
		return -1
	}

	at, err := records.ParsePosition(c.Position)
	if err != nil {
		return -1
	}

	return s.BytesAfter(name, at)
}
