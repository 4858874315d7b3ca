package copycheck

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
)

// testLog is a partition in memory. An offset without a record is a hole, unless it is a marker.
type testLog struct {
	mu         sync.Mutex
	records    []Record
	start, end int64
	holes      []int64
	// onRead runs before each read, and may change any log.
	onRead func()
	reads  int
	// failures has the errors of reads at an offset. Each occurs once for a cursor.
	failures map[int64]error
}

// recordOf makes a record of "key=value", "key=" for a tombstone, or "value". A suffix "@old" makes it a month old.
func recordOf(text string) Record {
	text, isOld := strings.CutSuffix(text, "@old")
	millis := testNow
	if isOld {
		millis -= (30 * 24 * time.Hour).Milliseconds()
	}

	key, value := []byte(nil), []byte(text)
	if before, after, ok := strings.Cut(text, "="); ok {
		if key, value = []byte(before), []byte(after); after == "" {
			value = nil
		}
	}

	return Record{Content: new(Digester).Content(key, value, millis), StoredBytes: 100}
}

var testNow = time.Now().UnixMilli()

// logOf takes records with spaces between them. "-" is a record that retention has deleted, "_" one that compaction has removed,
// and "." a marker.
func logOf(text string) *testLog {
	log := &testLog{}
	log.write(text)
	return log
}

func (l *testLog) write(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, word := range strings.Fields(text) {
		switch word {
		case "-":
			l.start++
		case "_":
			l.holes = append(l.holes, l.end)
		case ".":
		default:
			record := recordOf(word)
			record.Offset = l.end
			l.records = append(l.records, record)
		}

		l.end++
	}
}

// numbered returns the text of many records.
func numbered(format string, from, to int) string {
	var text strings.Builder
	for n := from; n < to; n++ {
		fmt.Fprintf(&text, " "+format+" ", n)
	}

	return text.String()
}

func deleted(n int) string { return strings.Repeat(" - ", n) }

type frozenLog struct {
	*testLog
	start, end int64
}

func (l frozenLog) Bounds() (start, end int64) { return l.start, l.end }

func (*testLog) Locate(record Record) string { return fmt.Sprint("offset ", record.Offset) }

func (l *testLog) Start(context.Context) (int64, error) { return l.start, nil }

func (l *testLog) Open(offset int64, _ *Digester) Cursor {
	return &testCursor{log: l, from: offset, offset: offset}
}

type testCursor struct {
	log          *testLog
	from, offset int64
	isAtEnd      bool
	hasFailed    bool
}

func (*testCursor) Close() {}

func (c *testCursor) HasSeenHole() bool {
	return slices.ContainsFunc(c.log.holes, func(hole int64) bool { return c.from <= hole && hole < c.offset })
}

func (c *testCursor) Next(_ context.Context, records []Record) ([]Record, error) {
	if c.log.onRead != nil {
		c.log.onRead()
	}

	c.log.mu.Lock()
	defer c.log.mu.Unlock()

	if c.isAtEnd {
		c.isAtEnd = false
		return records, nil
	}

	if c.log.reads++; c.offset < c.log.start {
		return records, ErrOvertaken
	}

	at, _ := slices.BinarySearchFunc(c.log.records, c.offset, func(r Record, offset int64) int { return int(r.Offset - offset) })
	chunk := c.log.records[at:min(at+700, len(c.log.records))]
	for _, record := range chunk {
		if err := c.log.failures[record.Offset]; err != nil && !c.hasFailed {
			_, c.hasFailed = err.(Finding) //nolint:errorlint // never wrapped
			return records, err
		}
	}

	if at+len(chunk) < len(c.log.records) {
		c.offset = chunk[len(chunk)-1].Offset + 1
	} else {
		c.offset, c.isAtEnd = c.log.end, len(chunk) > 0
	}

	return append(records, chunk...), nil
}

// testSide has the topic t.
type testSide struct {
	logs       []*testLog
	settings   kafkatopic.Settings
	isBackup   bool
	partitions int
}

func (s *testSide) Topics(context.Context, []string) (Listing, error) {
	listing := Listing{Topics: map[string]Topic{}, IsBackup: s.isBackup}
	topic := Topic{Name: "t", Logs: map[int32]Log{}, Settings: s.settings, Partitions: s.partitions}
	for number, log := range s.logs {
		topic.Logs[int32(number)], listing.Topics["t"] = frozenLog{log, log.start, log.end}, topic
	}

	return listing, nil
}

// summary has the kind and the offsets of each difference, such as "changed 3>5".
func summary(report Report) string {
	var words []string
	for _, f := range report.Differences {
		word := string(f.Kind) + " "
		if f.SourceOffset != nil {
			word += fmt.Sprint(*f.SourceOffset)
		}

		if f.TargetOffset != nil {
			word += fmt.Sprint(">", *f.TargetOffset)
		}

		words = append(words, strings.TrimSpace(word))
	}

	return strings.Join(words, ", ")
}
