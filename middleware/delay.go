package middleware

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/wait"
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
			return connectors.StageFunc(func() connectors.Middleware { return &delay{each: d} }), nil
		},
	}
}

// DelayConfig configures delay.
type DelayConfig struct {
	Delay time.Duration `yaml:"delay_ms" required:"true" min:"0ms" max:"1h" doc:"Time per message."`
}

// Summary implements route.Summarizer.
func (*DelayConfig) Summary() string {
	return "Waits for each message, separately in each partition. With `delay_ms: 10`, a batch of 100 messages takes one second and is then sent as a whole. Set a small `batch_size` for an even flow. To set a rate instead, use `limiter`."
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
