package filesource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

var _ connectors.Seeker = (*Source)(nil)

// seekEarliest and seekLatest stand for these words among the numbers of records.
const seekEarliest, seekLatest = -1, math.MaxInt64

// Seek implements connectors.Seeker. Records are numbered from 0, across all files of a name. To find where a record
// begins, Seek reads up to there. After a gap those numbers lead nowhere, so it counts in the file at the path.
func (s *Source) Seek(ctx context.Context, p connectors.Partition, value string) (message.Position, error) {
	want, err := strconv.ParseInt(value, 10, 64)
	switch {
	case value == "earliest":
		want = seekEarliest
	case value == "latest":
		want = seekLatest
	case err != nil || want < 0 || want == seekLatest:
		return message.Position{}, connectors.Permanent(fmt.Errorf("%q is not the number of a record, earliest or latest", value), "")
	}

	stored := resume.StoredRecord(ctx, p.ID)
	switch isClaimed := stored.Source != "" || !stored.Position.IsZero(); {
	case fileconfig.TakesFiles(s.Config):
		return s.seekTaken(ctx, p, stored, want)
	case isClaimed && want > 0 && !s.IsPipe && !s.Config.IsTyped() && !IsJoined(p):
		return s.seekInLog(ctx, p, stored, want)
	}

	return s.seekInFile(ctx, p, 0, want)
}

// HasGap reports whether a run would stop at the stored position, because its file has gone or changed. It takes no file away.
func (s *Source) HasGap(ctx context.Context, p connectors.Partition, stored checkpoint.Record) bool {
	at, err := records.ParsePosition(stored.Position)
	if err != nil || s.IsPipe || IsJoined(p) || fileconfig.TakesFiles(s.Config) && at.AtEnd || stored.Source == "" && stored.Position.IsZero() {
		return false
	}

	from := checkpoint.Record{Position: stored.Position, Source: stored.Source}
	return errors.Is(s.scan(ctx, p, from, func(b *message.Batch) bool { return b.Len() > 0 }), connectors.ErrGap)
}

// seekTaken seeks in the file that has the name now, since the earlier ones are gone.
func (s *Source) seekTaken(ctx context.Context, p connectors.Partition, stored checkpoint.Record, want int64) (none message.Position, _ error) {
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

	base, err := s.takenBase(f, stored)
	if err != nil {
		return none, err
	} else if want != seekEarliest && want < base {
		return none, earlierFileError(p, want, base)
	}

	id, idErr := records.ReadIdentity(f, s.Shared, records.HeadBytes)
	sealed, sealErr := readSeal(f, seal{})
	found, seekErr := s.seekInFile(ctx, p, base, want)
	at, parseErr := records.ParsePosition(found)
	if err := cmp.Or(idErr, sealErr, seekErr, parseErr); err != nil {
		return none, err
	}

	at.Base, at.File, at.Seal = base, id.String(), sealed.String()
	return at.Encode(), nil
}

// takenBase returns the number that a takingReader gives to the first record of f, or 0 after a gap.
func (s *Source) takenBase(f *os.File, stored checkpoint.Record) (int64, error) {
	at, parseErr := records.ParsePosition(stored.Position)
	files, err := s.openCandidates(f.Name())
	defer closeFiles(files)

	at.File = cmp.Or(at.File, stored.Source)
	switch err := cmp.Or(parseErr, err); {
	case err != nil || at.File == "":
		return 0, err
	case slices.ContainsFunc(files, func(other *os.File) bool { return other.Name() != f.Name() }):
		return 0, unsettledError(f.Name(), "an earlier file of that name is still on its way out")
	case at.File == noFile:
		return at.Number() + 1, nil
	}

	switch isOwn, err := isFileOf(f, at, false); {
	case errors.Is(err, connectors.ErrGap):
		return 0, nil
	case isOwn || err != nil:
		return at.Base, err
	case at.AtEnd:
		return at.Number() + 2, nil
	case at.Record == 0 && commitsAtomically(s.Spec):
		return 0, unsettledError(f.Name(), "it replaces another file, and has no record numbers yet")
	}

	return 0, nil
}

// seekInLog seeks from the stored position.
func (s *Source) seekInLog(ctx context.Context, p connectors.Partition, stored checkpoint.Record, want int64) (none message.Position, _ error) {
	path, pathErr := s.FilePath(p)
	at, err := parseLogPosition(stored)
	if err := cmp.Or(pathErr, err); err != nil {
		return none, err
	}

	// Only a run may read the files that the node keeps open. It doesn't if they were edited.
	log := &RotatedLog{source: s, claim: connectors.Claim{RouteUID: stored.RouteUID}, path: path, at: at}
	if kept, _ := log.keptFiles(); slices.ContainsFunc(kept, func(f seenFile) bool { return f.isDeleted && f.isUnread() && !log.isEdited(ctx, &f) }) {
		return none, unsettledError(path, "a deleted file of that name has unread records")
	}

	from := checkpoint.Record{Position: stored.Position, Source: stored.Source}
	err = s.scan(ctx, p, from, func(b *message.Batch) bool { return b.Len() > 0 })
	switch {
	case errors.Is(err, connectors.ErrGap):
		return s.seekInFile(ctx, p, 0, want)
	case want < at.Number(): // other errors return below, if they are in the way
		if from.Position, err = s.startOfFile(ctx, p, from, at); err != nil {
			return none, err
		} else if first, _ := from.Position.Number(); want < first {
			return none, earlierFileError(p, want, first)
		}
	}

	return s.seekForward(ctx, p, from, 0, want)
}

// startOfFile returns the first position of the file that at is in. Its number follows from the records before at.
func (s *Source) startOfFile(ctx context.Context, p connectors.Partition, from checkpoint.Record, at logPosition) (message.Position, error) {
	start := func(number int64) message.Position {
		batch := message.Batch{End: records.Position{Record: number, File: at.File, Sum: at.Sum}.Encode()}
		at.Log.addTo(&batch)
		return batch.End
	}

	if at.Offset == 0 {
		return from.Position, nil
	}

	count, offset := int64(-1), int64(0)
	err := s.scan(ctx, p, checkpoint.Record{Position: start(at.Record), Source: from.Source}, func(b *message.Batch) bool {
		end, err := records.ParsePosition(b.End)
		if err != nil || end.Offset < offset { // that is the next file
			return true
		}

		for i := range b.Len() {
			if b.Msg(i).Next == at.Offset {
				count = b.Msg(i).Ordinal + 1 - at.Record
			}
		}

		if offset = end.Offset; offset == at.Offset {
			count = end.Record - at.Record
		}

		return offset >= at.Offset
	})
	switch {
	case errors.Is(err, connectors.ErrGap): // the file is finished and gone, so the next one begins here
		return from.Position, nil
	case err == nil && (count < 0 || count > at.Record), errors.Is(err, connectors.ErrEndOfInput):
		err = unsettledError(p.ID, fmt.Sprintf("the records before record %d cannot be counted", at.Record))
	}

	return start(at.Record - count), err
}

// seekInFile counts in the file at the path, whose first record has the number base. The position counts from 0.
func (s *Source) seekInFile(ctx context.Context, p connectors.Partition, base, want int64) (message.Position, error) {
	if want <= base {
		return s.earliestPosition(), nil
	}

	if s.IsPipe {
		return message.Position{}, connectors.Permanent(fmt.Errorf("%s cannot be searched: counting the records of a pipe consumes them", s.Config.Path), "use earliest")
	}

	return s.seekForward(ctx, p, checkpoint.Record{Position: s.earliestPosition()}, base, want)
}

// seekForward reads up to the record want. The numbers of the reader are lower by base.
func (s *Source) seekForward(ctx context.Context, p connectors.Partition, from checkpoint.Record, base, want int64) (message.Position, error) {
	at := from.Position
	if at.IsZero() {
		at = s.earliestPosition()
	}

	end, _ := at.Number()
	if base+end == want {
		return at, nil
	}

	err := s.scan(ctx, p, from, func(b *message.Batch) bool {
		at = b.End
		if end, _ = at.Number(); base+end > want {
			at = message.Position{}
			for i := range b.Len() {
				if base+b.Msg(i).Ordinal == want-1 {
					at = b.PositionAfter(i)
				}
			}
		}

		return base+end >= want
	})
	switch isEnd := errors.Is(err, connectors.ErrEndOfInput); {
	case isEnd && want == seekLatest:
		return at, nil
	case isEnd:
		err = connectors.Permanent(fmt.Errorf("partition %s has %d records, and no record %d", p.ID, base+end, want), "")
	case err == nil && at.IsZero():
		err = connectors.Permanent(fmt.Errorf("cannot find the position after record %d of partition %s: the record cannot be read", want-1, p.ID), "choose another record")
	}

	return at, err
}

// scan reads batches until isDone accepts one, or the reader returns an error such as ErrEndOfInput.
func (s *Source) scan(ctx context.Context, p connectors.Partition, from checkpoint.Record, isDone func(*message.Batch) bool) error {
	spec := *s.Spec
	spec.Input.Middlewares, spec.Output = nil, route.Endpoint{} // so that no blank line is filtered
	claim := connectors.Claim{
		Partition: p, Record: from, Spec: &spec, Budget: message.NewBudget(message.DefaultBudget), Gate: func() error { return nil },
		Reject: func(context.Context, connectors.BadRecord) error { return nil }, Log: slog.New(slog.DiscardHandler), Rewound: true,
	}
	if from.Source != "" { // so that it passes over the same files as a run
		claim.RecordOf = func(ctx context.Context, id string) (checkpoint.Record, error) {
			return resume.StoredRecord(ctx, id), nil
		}
	}

	r, err := s.openNow(ctx, claim)
	if err != nil {
		return err
	}

	defer func() { _ = r.Close() }()
	for {
		b, err := r.Read(ctx)
		if err != nil {
			return err
		}

		isLast := isDone(b)
		if b.Release(); isLast {
			return nil
		}
	}
}

func earlierFileError(p connectors.Partition, want, first int64) error {
	return connectors.Permanent(fmt.Errorf("cannot go back to record %d of partition %s: the current file begins at record %d", want, p.ID, first), "choose that record or a later one")
}

func unsettledError(name, reason string) error {
	return connectors.Permanent(fmt.Errorf("cannot set a position in %s: %s", name, reason), "let the route read on, and try again")
}

// earliestPosition returns the position of the first record. For a source that starts at the end, it
// must differ from having no position.
func (s *Source) earliestPosition() message.Position {
	if s.Config.StartsAtEnd() {
		return records.Position{}.Encode()
	}

	return message.Position{}
}
