package logging

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
)

// Assumed is the attribute of records that tell the user what was detected in the
// input, such as the separator of a file.
const Assumed = "assumed"

// Loss is the attribute of warnings about lost messages. Users see them even if the log is off.
var Loss = slog.Bool("loss", true)

// Stall is the attribute of warnings that say why nothing moves. Users see them like Loss.
var Stall = slog.Bool("stall", true)

// Surprise is the attribute of warnings about output that the user may not expect. Users see them like Loss.
var Surprise = slog.Bool("surprise", true)

// Notes returns a handler that writes records with the attribute Assumed to out, as
// notes for the user. It writes equal notes only once and passes all other records to
// next. Safe for concurrent use if next is.
func Notes(next slog.Handler, out io.Writer) slog.Handler {
	return &notes{Handler: next, noteWriter: &noteWriter{out: out, texts: map[string]bool{}}}
}

type notes struct {
	slog.Handler
	*noteWriter
}

type noteWriter struct {
	mu    sync.Mutex
	out   io.Writer
	texts map[string]bool
}

// Enabled implements slog.Handler.
func (n *notes) Enabled(ctx context.Context, level slog.Level) bool {
	return level == slog.LevelInfo || level == slog.LevelWarn || n.Handler.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (n *notes) Handle(ctx context.Context, r slog.Record) error {
	var file, assumed string
	var isUrgent bool
	r.Attrs(func(a slog.Attr) bool {
		switch a.Key {
		case "file", "stream":
			file = a.Value.String()
		case Loss.Key, Stall.Key, Surprise.Key:
			isUrgent = true
		case Assumed:
			assumed = a.Value.String()
		}

		return true
	})

	switch {
	case assumed != "":
		return n.writeOnce("note: "+file, assumed)
	case n.Handler.Enabled(ctx, r.Level):
		return n.Handler.Handle(ctx, r)
	case isUrgent:
		return n.writeOnce("warning", r.Message)
	}

	return nil
}

func (s *noteWriter) writeOnce(prefix, text string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.texts[text] {
		return nil
	}

	s.texts[text] = true
	_, err := fmt.Fprintf(s.out, "%s: %s\n", prefix, text)
	return err
}

// WithAttrs implements slog.Handler.
func (n *notes) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &notes{Handler: n.Handler.WithAttrs(attrs), noteWriter: n.noteWriter}
}

// WithGroup implements slog.Handler.
func (n *notes) WithGroup(name string) slog.Handler {
	return &notes{Handler: n.Handler.WithGroup(name), noteWriter: n.noteWriter}
}
