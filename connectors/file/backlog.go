package file

import (
	"context"
	"os"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/codec"
)

var _ connectors.Backlogger = (*source)(nil)

// Backlogs implements connectors.Backlogger and counts bytes, like reader.Lag. Positions in a
// compressed or encrypted file count bytes of its text, so only a reader can tell how much is left.
func (s *source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	out := make([]connectors.Backlog, len(from))
	for i, c := range from {
		if err := ctx.Err(); err != nil {
			return nil, err
		}

		out[i].Count = s.countBacklog(c)
	}

	return out, nil
}

func (s *source) countBacklog(c connectors.Committed) int64 {
	name, err := s.filePath(c.Partition)
	if err != nil || s.isPipe {
		return -1
	}

	at, err := parsePosition(c.Position)
	if err != nil {
		return -1
	}

	compression, err := s.cfg.compressionOf(name)
	if err != nil || (compression != codec.None || s.keys != nil) && at.Offset > 0 {
		return -1
	}

	info, err := os.Stat(name)
	if err != nil {
		return -1
	}

	return max(0, info.Size()-at.Offset)
}
