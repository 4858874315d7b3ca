package copycheck

import (
	"context"
	"errors"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

// pollPause is the time between two reads at the end of a log.
const pollPause = 250 * time.Millisecond

// emptyLog stands for a partition that a side doesn't have.
type emptyLog struct{}

func (emptyLog) Bounds() (start, end int64)                                 { return 0, 0 }
func (emptyLog) Open(int64, *Digester) Cursor                               { return emptyLog{} }
func (emptyLog) Locate(Record) string                                       { return "" }
func (emptyLog) Next(_ context.Context, records []Record) ([]Record, error) { return records, nil }
func (emptyLog) Close()                                                     {}

// logState is a log, and what its streams have found. They keep their first error here and then end,
// so a result counts only if err is nil.
type logState struct {
	Log
	start, end int64
	digester   *Digester
	// patience is how long a stream waits for an open transaction.
	patience time.Duration

	err     error
	hasHole bool
	damages map[string]Finding // by their text, since a log may be read several times
	// lastRead is the highest offset that was read, and isRead means that no record before end is left.
	lastRead int64
	isRead   bool
}

func newLogState(log Log, digester *Digester, patience time.Duration) *logState {
	if log == nil {
		log = emptyLog{}
	}

	state := &logState{Log: log, digester: digester, patience: patience, damages: map[string]Finding{}}
	state.start, state.end = log.Bounds()
	return state
}

// open returns a stream, which the caller closes.
func (l *logState) open(offset int64) *stream {
	return &stream{log: l, cursor: l.Open(offset, l.digester)}
}

// each calls visit with the records from offset to the end of the bounds.
func (l *logState) each(ctx context.Context, offset int64, visit func(Record)) {
	records := l.open(offset)
	defer records.close()

	for record, ok := records.nextInBounds(ctx); ok; record, ok = records.nextInBounds(ctx) {
		if record.Offset >= offset {
			visit(record)
		}
	}
}

// stream reads a log with a look ahead. It also returns records that were written after the bounds were taken.
type stream struct {
	log     *logState
	cursor  Cursor
	records []Record
	at      int
	// isAtEnd stays set until resume, because a read at the end of a backup lists its parts.
	isAtEnd bool
	// doubtsEnd means that the cursor may still report an end that it has seen before resume.
	doubtsEnd bool
}

func (s *stream) close() { s.cursor.Close() }

// peek returns at least n records, unless the log ends before. They are valid until the next read.
func (s *stream) peek(ctx context.Context, n int) []Record {
	for len(s.records)-s.at < n && !s.isAtEnd && s.log.err == nil {
		s.records, s.at = s.records[:copy(s.records, s.records[s.at:])], 0
		s.read(ctx)
	}

	return s.records[s.at:]
}

// window returns the next records, up to windowRecords.
func (s *stream) window(ctx context.Context) []Record {
	records := s.peek(ctx, windowRecords)
	return records[:min(len(records), windowRecords)]
}

// skip drops records that peek has returned.
func (s *stream) skip(n int) { s.at += n }

func (s *stream) next(ctx context.Context) (Record, bool) {
	records := s.peek(ctx, 1)
	if len(records) == 0 {
		return Record{}, false
	}

	s.at++
	return records[0], true
}

func (s *stream) hasMoreInBounds(ctx context.Context) bool {
	records := s.peek(ctx, 1)
	return len(records) > 0 && records[0].Offset < s.log.end
}

func (s *stream) nextInBounds(ctx context.Context) (Record, bool) {
	if !s.hasMoreInBounds(ctx) {
		return Record{}, false
	}

	return s.next(ctx)
}

// resume lets the stream look for records that were written since it has reached the end.
func (s *stream) resume() { s.isAtEnd, s.doubtsEnd = false, !s.isAtEnd }

// await reports whether the stream has a record by the deadline. It looks at least once.
func (s *stream) await(ctx context.Context, deadline time.Time) bool {
	for s.resume(); len(s.peek(ctx, 1)) == 0; s.resume() {
		if s.log.err != nil || !time.Now().Before(deadline) {
			return false
		}

		s.log.err = wait.Sleep(ctx, pollPause)
	}

	return true
}

func (s *stream) read(ctx context.Context) {
	before, began := len(s.records), time.Now()
	records, err := s.cursor.Next(ctx, s.records)
	for errors.Is(err, ErrOpenTransaction) && time.Since(began) < s.log.patience && wait.Sleep(ctx, pollPause) == nil {
		records, err = s.cursor.Next(ctx, s.records)
	}

	if len(records) > before {
		s.records = records
		s.log.lastRead = max(s.log.lastRead, records[len(records)-1].Offset)
	}

	if finder, ok := s.cursor.(HoleFinder); ok && finder.HasSeenHole() {
		s.log.hasHole = true
	}

	if damage, ok := errors.AsType[Finding](err); ok {
		s.log.damages[damage.Text] = damage
		return
	}

	s.log.err, s.isAtEnd, s.doubtsEnd = err, len(s.records) == before && !s.doubtsEnd, false
	s.log.isRead = s.log.isRead || s.isAtEnd && err == nil || s.log.lastRead >= s.log.end
}
