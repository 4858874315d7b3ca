package logging

import (
	"context"
	"log/slog"
)

// Event is the attribute of warnings that a node also lists among its events. They must be rare, or they would
// displace the other events.
var Event = slog.Bool("event", true)

// Observe returns a handler that passes all records to next. It also calls observe with the message of each warning
// that has the attribute marker, whatever the level of next. Several goroutines may call observe at once.
func Observe(next slog.Handler, marker slog.Attr, observe func(message string)) slog.Handler {
	return observer{Handler: next, key: marker.Key, observe: observe}
}

type observer struct {
	slog.Handler
	key     string
	observe func(message string)
}

// Enabled implements slog.Handler.
func (o observer) Enabled(ctx context.Context, level slog.Level) bool {
	return level == slog.LevelWarn || o.Handler.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (o observer) Handle(ctx context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		if attr.Key == o.key {
			o.observe(r.Message)
		}
	}

	if !o.Handler.Enabled(ctx, r.Level) {
		return nil
	}

	return o.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (o observer) WithAttrs(attrs []slog.Attr) slog.Handler {
	o.Handler = o.Handler.WithAttrs(attrs)
	return o
}

// WithGroup implements slog.Handler.
func (o observer) WithGroup(name string) slog.Handler {
	o.Handler = o.Handler.WithGroup(name)
	return o
}
