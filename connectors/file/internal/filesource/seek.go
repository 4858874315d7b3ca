package filesource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strconv"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

var _ connectors.Seeker = (*Source)(nil)

// Seek implements connectors.Seeker. Records are numbered from 0. To find where a record begins,
// Seek reads the file up to there.
func (s *Source) Seek(ctx context.Context, p connectors.Partition, value string) (message.Position, error) {
	if fileconfig.TakesFiles(s.Config) {
		return s.seekTaken(ctx, p, value)
	}

	return s.seekInFile(ctx, p, value)
}

// seekTaken seeks in the file that has the name now, since the earlier ones are gone.
func (s *Source) seekTaken(ctx context.Context, p connectors.Partition, value string) (none message.Position, _ error) {
	name, err := s.FilePath(p)
	if err != nil {
		return none, err
	}

	f, err := disk.OpenRegular(s.Spec.Access, name)
	if errors.Is(err, fs.ErrNotExist) {
		return none, connectors.Permanent(fmt.Errorf("cannot set a position in %s: the file has left its folder (to load it again, send it again)", name), "")
	} else if err != nil {
		return none, err
	}

	defer f.Close()

	id, idErr := records.ReadIdentity(f, s.Shared, records.HeadBytes)
	sealed, sealErr := readSeal(f, seal{})
	found, seekErr := s.seekInFile(ctx, p, value)
	at, parseErr := records.ParsePosition(found)
	if err := cmp.Or(idErr, sealErr, seekErr, parseErr); err != nil {
		return none, err
	}

	at.File, at.Seal = id.String(), sealed.String()
	return at.Encode(), nil
}

func (s *Source) seekInFile(ctx context.Context, p connectors.Partition, value string) (message.Position, error) {
	if value == "earliest" {
		return s.earliestPosition(), nil
	}

	want, err := strconv.ParseInt(value, 10, 64)
	if value != "latest" && (err != nil || want < 0) {
		return message.Position{}, connectors.Permanent(fmt.Errorf("%q is not the number of a record, earliest or latest", value), "")
	}

	if err == nil && want == 0 {
		return s.earliestPosition(), nil
	}

	if s.IsPipe {
		return message.Position{}, connectors.Permanent(fmt.Errorf("%s cannot be searched: counting the records of a pipe consumes them", s.Config.Path), "use earliest")
	}

	spec := *s.Spec
	spec.Input.Middlewares, spec.Output = nil, route.Endpoint{} // so that no blank line is filtered
	last := s.earliestPosition()
	budget := message.NewBudget(message.DefaultBudget)
	r, err := s.openNow(ctx, connectors.Claim{
		Partition: p, Record: checkpoint.Record{Position: last}, Spec: &spec, Budget: budget, Gate: func() error { return nil },
		Reject: func(context.Context, connectors.BadRecord) error { return nil }, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return message.Position{}, err
	}

	defer func() { _ = r.Close() }()
	for {
		b, err := r.Read(ctx)
		if errors.Is(err, connectors.ErrEndOfInput) {
			if value == "latest" {
				return last, nil
			}

			n, _ := last.Number()
			return message.Position{}, connectors.Permanent(fmt.Errorf("partition %s has %d records, and no record %d", p.ID, n, want), "")
		}

		if err != nil {
			return message.Position{}, err
		}

		last = b.End
		end, _ := b.End.Number()
		if value == "latest" || end < want {
			b.Release()
			continue
		}

		at := b.End
		if end > want {
			at = message.Position{}
			for i := range b.Len() {
				if b.Msg(i).Ordinal == want-1 {
					at = b.PositionAfter(i)
				}
			}
		}

		b.Release()
		if at.IsZero() {
			return at, connectors.Permanent(fmt.Errorf("cannot find the position after record %d of partition %s: the record cannot be read", want-1, p.ID), "choose another record")
		}

		return at, nil
	}
}

// earliestPosition returns the position of the first record. For a source that starts at the end, it
// must differ from having no position.
func (s *Source) earliestPosition() message.Position {
	if s.Config.StartsAtEnd() {
		return records.Position{}.Encode()
	}

	return message.Position{}
}
