// Package tracing makes the spans of a route and passes trace contexts on. The pipeline tells a Run what happens
// to its records, and a Tracer exports the spans in the background.
//
// It doesn't use the OpenTelemetry SDK, which makes a traced route slower (docs/design/dependencies.md has the figures).
package tracing

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// Exporter sends spans to a collector. One goroutine uses it.
type Exporter interface {
	// Export is called again with the same spans after an error, unless that is ErrRejected.
	Export(ctx context.Context, spans []*Span) error
	Close()
}

// ErrRejected means that the collector will never accept the spans.
var ErrRejected = errors.New("the collector rejected spans")

// Step is the config of a middleware that turns tracing on. Site is connectors.Site, which lies above this package.
type Step[Site any] interface {
	// HasSettings reports whether any key is set. All such steps of a route are equal.
	HasSettings() bool
	// OpenTracer returns nil if there is nowhere to send spans. It doesn't connect.
	OpenTracer(site Site, log *slog.Logger) (*Tracer, error)
}

// Options of a Tracer.
type Options struct {
	Sampler Sampler
	// MaxSpans bounds the spans in memory, whether open or waiting for the collector.
	MaxSpans int
	// BatchSpans are sent in one request. Fewer are sent after Delay.
	BatchSpans int
	Delay      time.Duration
	// KeepsParents leaves the metadata of all messages as it is.
	KeepsParents bool
}

const (
	// Close gives up if the collector takes no spans for flushPatience, and after flushLimit in any case.
	flushPatience, flushLimit = 2 * time.Second, 10 * time.Second
	minPause, maxPause        = time.Second, 30 * time.Second
	warningInterval           = time.Minute
)

// Tracer exports the spans of one route. Runs never wait for it: without room, their spans are dropped.
type Tracer struct {
	options  Options
	exporter Exporter
	log      *slog.Logger

	held, dropped atomic.Int64

	mu    sync.Mutex
	queue []*Span

	isFull, progress chan struct{} // each has one slot
	closing, done    chan struct{}
	cancel           context.CancelFunc
}

// New starts a tracer, which owns the exporter.
func New(exporter Exporter, options Options, log *slog.Logger) *Tracer {
	ctx, cancel := context.WithCancel(context.Background())
	t := &Tracer{options: options, exporter: exporter, log: log, cancel: cancel,
		isFull: make(chan struct{}, 1), progress: make(chan struct{}, 1), closing: make(chan struct{}), done: make(chan struct{})}
	go t.exportLoop(ctx)

	return t
}

// reserve reports whether there is room for another span.
func (t *Tracer) reserve() bool {
	if t.held.Add(1) <= int64(t.options.MaxSpans) {
		return true
	}

	t.held.Add(-1)
	t.dropped.Add(1)

	return false
}

func (t *Tracer) enqueue(spans []*Span) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.queue = append(t.queue, spans...); len(t.queue) >= t.options.BatchSpans {
		wait.Wake(t.isFull)
	}
}

func (t *Tracer) exportLoop(ctx context.Context) {
	defer close(t.done)

	var warned time.Time
	var problem error // the last one since the last warning
	pause, isFull := t.options.Delay, t.isFull
	for isLast := false; !isLast; {
		select {
		case <-time.After(pause):
		case <-isFull:
		case <-t.closing:
			isLast = true
		}

		if err := t.exportQueue(ctx); err != nil {
			problem, pause, isFull = err, min(max(2*pause, minPause), maxPause), nil
		} else {
			pause, isFull = t.options.Delay, t.isFull
		}

		if isLast {
			t.dropped.Add(t.held.Load())
		}

		if (isLast || time.Since(warned) >= warningInterval) && t.warn(problem) {
			warned, problem = time.Now(), nil
		}
	}
}

// warn reports whether there was anything to say.
func (t *Tracer) warn(problem error) bool {
	dropped := t.dropped.Swap(0)
	if problem != nil {
		t.log.Warn("otel: spans not exported: "+problem.Error()+" (check the collector and its protocol; records are not affected)", "dropped", dropped, logging.Surprise)
	} else if dropped > 0 {
		t.log.Warn("otel: too many spans, so some were dropped (lower sample_ratio, or raise OTEL_BSP_MAX_QUEUE_SIZE)", "dropped", dropped, logging.Surprise)
	}

	return problem != nil || dropped > 0
}

// exportQueue sends the spans that wait now. After an error that may pass, the rest stays in the queue.
func (t *Tracer) exportQueue(ctx context.Context) (rejection error) {
	t.mu.Lock()
	spans := t.queue
	t.queue = nil
	t.mu.Unlock()

	for len(spans) > 0 {
		batch := spans[:min(len(spans), t.options.BatchSpans)]
		switch err := t.export(ctx, batch); {
		case errors.Is(err, ErrRejected):
			rejection = err
			t.dropped.Add(int64(len(batch)))
		case err != nil:
			t.mu.Lock()
			t.queue = slices.Concat(spans, t.queue)
			t.mu.Unlock()

			return err
		default:
			wait.Wake(t.progress)
		}

		clear(batch)
		spans = spans[len(batch):]
		t.held.Add(-int64(len(batch)))
	}

	return rejection
}

// Close sends the remaining spans. Call it once, after the last run.
func (t *Tracer) Close() {
	defer t.exporter.Close()
	defer t.cancel()

	close(t.closing)
	defer time.AfterFunc(flushLimit, t.cancel).Stop()

	for {
		select {
		case <-t.progress:
		case <-time.After(flushPatience):
			t.cancel()
		case <-t.done:
			return
		}
	}
}

// export drops spans that make the exporter panic, since no run depends on them.
func (t *Tracer) export(ctx context.Context, batch []*Span) (err error) {
	defer panics.Recover(func(bug error) {
		t.log.Error("recovered from a panic", "stack", panics.Stack(bug))
		err = ErrRejected
	})

	return t.exporter.Export(ctx, batch)
}
