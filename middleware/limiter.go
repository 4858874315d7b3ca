package middleware

import (
	"context"
	"math"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/bottleneck"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func limiterType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "limiter",
			NewConfig: func() any { return new(LimiterConfig) },
			Capabilities: func(any) route.MiddlewareCapabilities {
				// Serial, because each worker would have a separate rate.
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, OnDLQ: true, ReplaySame: true, Serial: true}
			},
			Input: true, Output: true,
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			perSecond := config.(*LimiterConfig).MessagesPerSecond
			isBulk := slices.ContainsFunc(steppath.Through(site.Spec, config), leadsToBulk)

			return connectors.StageFunc(func() connectors.Middleware { return newLimiter(perSecond, isBulk) }), nil
		},
	}
}

// LimiterConfig configures limiter.
type LimiterConfig struct {
	MessagesPerSecond float64 `yaml:"messages_per_second" required:"true" min:"0.001" max:"1000000000" doc:"Maximum rate of each partition."`
}

// Summary implements route.Summarizer.
func (*LimiterConfig) Summary() string {
	return "Limits the rate of messages, and spreads them evenly: at most a tenth of a second's worth leaves at once. Before bulk requests, `pack` and objects, [a second's worth leaves together](../../guides/http.md#stay-within-a-rate-limit). The messages that one record is split into stay together. The limit applies to each partition: a route with 24 partitions can send 24 times as many."
}

// limiterSlack is the unused time that a slow source may catch up on. It evens out the
// scheduling of goroutines without visible bursts.
const limiterSlack = 100 * time.Millisecond

type limiter struct {
	bucket    *rate.Limiter
	burst     int
	portion   int
	hasLogged bool
}

// leadsToBulk reports whether the messages of a limiter are sent in bulk. A service that gets them one by one
// before that keeps its even rate.
func leadsToBulk(path steppath.Path) bool {
	for _, step := range path.After {
		if isBulk := step.Packs || throttle.IsBulk(step.Config); isBulk || step.CallsOut {
			return isBulk
		}
	}

	return false
}

func newLimiter(perSecond float64, isBulk bool) *limiter {
	burst := max(1, int(math.Ceil(perSecond*limiterSlack.Seconds())))
	m := &limiter{bucket: rate.NewLimiter(rate.Limit(perSecond), burst), burst: burst, portion: burst}
	if isBulk {
		m.portion = int(math.Ceil(perSecond))
	}

	return m
}

// Portion implements throttle.Pacer.
func (m *limiter) Portion() int { return m.portion }

// Process waits until the last message of the batch is due.
func (m *limiter) Process(ctx context.Context, b *message.Batch) error {
	now := time.Now()
	var pause time.Duration
	// The limiter refuses more than its burst at once, so take the tokens in pieces.
	// Each piece starts where the previous one ended.
	for left := b.Len(); left > 0; {
		n := min(left, m.burst)
		pause = m.bucket.ReserveN(now, n).DelayFrom(now)
		left -= n
	}

	if run := throttle.RunOf(ctx); run != nil && pause > 0 && run.Gauge.Note(throttle.ByLimiter, pause) && !m.hasLogged {
		m.hasLogged = true
		run.Log.Info("the limiter holds the route back", "messages_per_second", float64(m.bucket.Limit()))
	}

	defer bottleneck.Begin(ctx, bottleneck.Limiter).End()

	return wait.Sleep(ctx, pause)
}

func (*limiter) Close() error { return nil }
