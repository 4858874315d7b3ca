package redisstreams

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	dial "github.com/mqbridge/mqb/internal/dial/redis"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// firstID comes before all entries.
const firstID = "0-0"

// requestBytes is about the most that one request should return.
const requestBytes = 4 << 20

// requestFunc returns the next entries of a stream, or none.
type requestFunc func(ctx context.Context) ([]rueidis.XRangeSlice, error)

// feed turns entries into messages, for a consumer of a group or a subscriber.
type feed struct {
	*client
	redis     *dial.Session
	log       *slog.Logger
	request   requestFunc
	blockTime time.Duration
	drains    bool // the route ends when the stream is empty

	requestSize, maxRequestSize int64 // in entries

	entries []rueidis.XRangeSlice
	decoder decoder
	isEmpty bool  // the last request for new entries got none
	failed  error // kept during a drain, because the reader ignores late errors
	warned  bool  // about an entry without a payload

	life wait.Lifetime
}

func (c *client) newFeed(redis *dial.Session, claim connectors.Claim, request requestFunc) *feed {
	c.warnOfSession(redis, claim.Log)
	f := &feed{client: c, redis: redis, log: claim.Log, request: request, blockTime: c.config.BlockTime, drains: claim.Spec.ExitOnEmpty, life: wait.NewLifetime()}
	f.decoder = decoder{stream: c.stream, isFaithful: claim.Spec.FaithfulCopy}
	f.requestSize, f.maxRequestSize = int64(c.config.BufferSize), int64(max(c.config.BufferSize, claim.Spec.BatchSize))
	if f.drains {
		f.blockTime = min(f.blockTime, time.Second)
	}

	return f
}

// Receive implements delivery.Queue.
func (f *feed) Receive(ctx context.Context, wait bool) (*delivery.Message[string], error) {
	if len(f.entries) == 0 && wait {
		if err := f.refill(ctx); err != nil {
			return nil, err
		}
	}

	if len(f.entries) == 0 {
		return nil, nil
	}

	entry := f.entries[0]
	f.entries = f.entries[1:]

	next, hasPayload := f.decoder.decode(entry)
	if !hasPayload && !f.warned {
		f.warned = true
		f.log.Info("redis: entry without a payload", "stream", f.stream, "entry", entry.ID, logging.Assumed, "an entry without the field payload becomes a JSON object of its fields")
	}

	return next, nil
}

// refill sends one request for entries.
func (f *feed) refill(ctx context.Context) (err error) {
	if err := cmp.Or(f.failed, ctx.Err()); err != nil {
		return err
	}

	if f.drains {
		// The reader gives up after a second and asks again. The entries of a later answer would be missed.
		ctx = context.WithoutCancel(ctx)
	}

	ctx, cancel := f.limitRequest(ctx, f.life, f.redis, f.blockTime)
	defer cancel()
	if f.entries, err = f.request(ctx); err != nil {
		err = f.wrapError("read stream "+f.stream, causeOf(ctx, err))
	}

	if f.drains {
		f.failed = err
	}

	f.resizeRequests()
	return err
}

// resizeRequests lets the next request fill a batch, because each one costs a sync of the server and of
// the output. Redis can't limit an answer in bytes, so the last entries serve as an estimate.
func (f *feed) resizeRequests() {
	var size int64
	for _, entry := range f.entries {
		for _, field := range entry.FieldValues {
			size += int64(len(field.Field) + len(field.Value))
		}
	}

	if size > 0 {
		f.requestSize = max(1, min(f.maxRequestSize, requestBytes*int64(len(f.entries))/size))
	}
}

// readStream sends XREAD or XREADGROUP.
func (f *feed) readStream(ctx context.Context, request rueidis.Completed) ([]rueidis.XRangeSlice, error) {
	streams, err := f.redis.Do(ctx, request).AsXReadSlices()
	if rueidis.IsRedisNil(err) {
		return nil, nil
	}

	return streams[f.stream], err
}

// IsEmpty implements delivery.Ender.
func (f *feed) IsEmpty() bool { return f.isEmpty && len(f.entries) == 0 }

// Waiting implements delivery.Queue. Backlogs asks the server.
func (f *feed) Waiting() int64 { return -1 }

// Close implements delivery.Queue. The entries of a group stay with the name of the consumer.
func (f *feed) Close() error { return f.life.Close() }
