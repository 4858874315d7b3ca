// Package logging contains log handlers that suppress repeated messages.
package logging

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

// Interval is how often the programs log a repeated record.
const Interval = 10 * time.Second

// Suppressed is the attribute that counts the records suppressed since the last one.
const Suppressed = "suppressed"

// maxKinds bounds how many kinds of records are remembered. A record of a forgotten
// kind is logged as if it were new.
const maxKinds = 1024

// Sample returns a handler that limits repeated warnings and errors. It passes the
// first record of a kind to next, then one per interval with the number of suppressed
// ones. Records below warnings always pass.
//
// Records are of the same kind if level, message, route, partition, table, column, index and error are equal.
// Numbers in the error are ignored, since attempts, offsets and times change each time.
//
// now is the clock; nil uses the time of the records. Safe for concurrent use.
func Sample(next slog.Handler, interval time.Duration, now func() time.Time) slog.Handler {
	kinds, err := lru.New[recordKind, *kindState](maxKinds)
	if err != nil {
		panic(err) // only for a size below 1
	}

	return &sampler{next: next, sampleState: &sampleState{interval: interval, now: now, kinds: kinds}}
}

type sampler struct {
	next   slog.Handler
	kind   recordKind // from the attributes of the logger
	groups int
	*sampleState
}

// sampleState is the state of all handlers derived from one Sample.
type sampleState struct {
	interval time.Duration
	now      func() time.Time

	mu    sync.Mutex
	kinds *lru.Cache[recordKind, *kindState]
}

type recordKind struct {
	level                           slog.Level
	message, route, partition, text string
	table, column, index            string
}

type kindState struct {
	lastShown  time.Time
	suppressed int64
}

// Enabled implements slog.Handler.
func (s *sampler) Enabled(ctx context.Context, level slog.Level) bool {
	return s.next.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (s *sampler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelWarn {
		return s.next.Handle(ctx, r)
	}

	kind := s.kind
	kind.level, kind.message = r.Level, r.Message
	if s.groups == 0 {
		r.Attrs(func(a slog.Attr) bool {
			kind.addAttr(a)
			return true
		})
	}

	suppressed, show := s.admitRecord(kind, r.Time)
	if !show {
		return nil
	}

	if suppressed > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int64(Suppressed, suppressed))
	}

	return s.next.Handle(ctx, r)
}

func (s *sampleState) admitRecord(kind recordKind, at time.Time) (suppressed int64, show bool) {
	if s.now != nil {
		at = s.now()
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	state, known := s.kinds.Get(kind)
	if !known {
		s.kinds.Add(kind, &kindState{lastShown: at})
		return 0, true
	}

	if at.Sub(state.lastShown) < s.interval {
		state.suppressed++
		return 0, false
	}

	suppressed = state.suppressed
	state.lastShown, state.suppressed = at, 0
	return suppressed, true
}

// addAttr stores an attribute that belongs to the kind.
func (k *recordKind) addAttr(a slog.Attr) {
	switch a.Key {
	case "route":
		k.route = a.Value.Resolve().String()
	case "partition":
		k.partition = a.Value.Resolve().String()
	case "table":
		k.table = a.Value.Resolve().String()
	case "column":
		k.column = a.Value.Resolve().String()
	case "index":
		k.index = a.Value.Resolve().String()
	case "error":
		k.text = withoutNumbers(a.Value.Resolve().String())
	}
}

// withoutNumbers replaces each sequence of digits by "#".
func withoutNumbers(s string) string {
	var result strings.Builder
	number := false
	for _, c := range s {
		digit := c >= '0' && c <= '9'
		switch {
		case !digit:
			result.WriteRune(c)
		case !number:
			result.WriteByte('#')
		}

		number = digit
	}

	return result.String()
}

// WithAttrs implements slog.Handler.
func (s *sampler) WithAttrs(attrs []slog.Attr) slog.Handler {
	out := *s
	out.next = s.next.WithAttrs(attrs)
	if s.groups == 0 {
		for _, a := range attrs {
			out.kind.addAttr(a)
		}
	}

	return &out
}

// WithGroup implements slog.Handler.
func (s *sampler) WithGroup(name string) slog.Handler {
	out := *s
	out.next = s.next.WithGroup(name)
	if name != "" {
		out.groups++
	}

	return &out
}
