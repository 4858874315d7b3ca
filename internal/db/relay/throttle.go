package relay

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

// Throttle limits the bytes that several readers take from a source. nil has no limit.
type Throttle struct{ limiter *rate.Limiter }

// NewThrottle returns nil for 0.
func NewThrottle(bytesPerSecond int64) *Throttle {
	if bytesPerSecond <= 0 {
		return nil
	}

	return &Throttle{rate.NewLimiter(rate.Limit(bytesPerSecond), int(min(bytesPerSecond, chunkBytes)))}
}

// ChunkBytes is about how much a reader should take at a time.
func (t *Throttle) ChunkBytes() int64 {
	if t == nil {
		return chunkBytes
	}

	return int64(t.limiter.Burst())
}

// Wait pauses after some bytes were read. The caller should hold no lock in the source.
func (t *Throttle) Wait(ctx context.Context, bytes int64) error {
	for ; t != nil && bytes > 0; bytes -= t.ChunkBytes() {
		pause := t.limiter.ReserveN(time.Now(), int(min(bytes, t.ChunkBytes()))).Delay()
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}

	return nil
}

type throttleKey struct{}

// WithThrottle limits all db.Rows that are read with the returned context.
func WithThrottle(ctx context.Context, throttle *Throttle) context.Context {
	return context.WithValue(ctx, throttleKey{}, throttle)
}

// ThrottleOf returns the Throttle of a context, or nil.
func ThrottleOf(ctx context.Context) *Throttle {
	throttle, _ := ctx.Value(throttleKey{}).(*Throttle)
	return throttle
}
