package middleware

import (
	"context"
	"errors"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func delayType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "delay",
			NewConfig: func() any { return new(DelayConfig) },
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, OnDLQ: true, ReplaySame: true, Serial: true}
			},
			Input: true, Output: true,
		},
		New: func(config any, _ connectors.Site) (connectors.Stage, error) {
			d := config.(*DelayConfig).Delay
			if config.(*DelayConfig).After == afterMessageTime {
				return connectors.StageFunc(func() connectors.Middleware { return minAge(d) }), nil
			}

			return connectors.StageFunc(func() connectors.Middleware { return &delay{each: d} }), nil
		},
	}
}

// DelayConfig configures delay.
type DelayConfig struct {
	Delay time.Duration `yaml:"delay_ms" required:"true" min:"0ms" max:"1h" doc:"Time per message."`
	After string        `yaml:"after" enum:"previous|message_time" doc:"When the delay begins. previous, the default: after that of the previous message. message_time: at the time of the message, such as the timestamp of a Kafka record. A message without a time is then bad."`
}

const afterMessageTime = "message_time"

// Summary implements route.Summarizer.
func (*DelayConfig) Summary() string {
	return "Waits for each message, separately in each partition. With `delay_ms: 10`, a batch of 100 messages takes one second and is then sent as a whole. Set a small `batch_size` for an even flow. To set a rate instead, use `limiter`.\n\n" +
		"With `after: message_time`, messages wait until they are `delay_ms` old, as in a retry queue. Older ones pass at once. A batch waits for its newest message, so set `batch_size: 1` if none may wait longer."
}

type delay struct {
	each time.Duration
	due  time.Time // when the last message of the previous batch was due
}

// Process waits one delay per message. It starts when the previous batch was due, so
// processing time counts as waiting time. If the source was idle, it starts now.
func (m *delay) Process(ctx context.Context, b *message.Batch) error {
	if b.Len() == 0 {
		return ctx.Err()
	}

	now := time.Now()
	if idle := now.Sub(m.due); m.due.IsZero() || idle > m.each {
		m.due = now
	}

	m.due = m.due.Add(time.Duration(b.Len()) * m.each)
	return wait.Sleep(ctx, m.due.Sub(now))
}

func (*delay) Close() error { return nil }

// minAge holds messages back until they have this age.
type minAge time.Duration

var errNoTime = errors.New("delay: the message has no time (read from an input that has times, such as Kafka, or remove after: message_time)")

// Process waits for the newest message. A time in the future counts as now, so a wrong clock can't block a partition.
func (m minAge) Process(ctx context.Context, b *message.Batch) error {
	var bad []connectors.RowError
	var newest int64
	for i := range b.Len() {
		if millis, ok := b.Time(i); ok {
			newest = max(newest, millis)
		} else {
			bad = append(bad, connectors.RowError{Index: i, Err: errNoTime})
		}
	}

	age := max(0, time.Since(time.UnixMilli(newest)))
	if err := wait.Sleep(ctx, time.Duration(m)-age); err != nil || bad == nil {
		return err
	}

	return &connectors.RowsError{Rows: bad}
}

func (minAge) Close() error { return nil }
