package redisstreams

import (
	"cmp"
	"context"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type sink struct{ *client }

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), s.Check(ctx)
}

func (s *sink) openWriter(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	s.config.TLS.WarnInsecure(claim.Log, "redis")
	redis, err := s.connect()
	if err != nil {
		return nil, err
	}

	if err := s.checkDurability(ctx, redis, claim.Log); err != nil {
		return nil, err
	}

	return &writer{client: s.client, redis: redis, gate: claim.Gate, identity: claim.Identity(), lost: claim.Dropped, life: wait.NewLifetime()}, nil
}

// writer is a connectors.PlainWriter and a connectors.ConcurrentWriter.
type writer struct {
	*client
	redis    rueidis.Client
	gate     func() error
	identity message.Identity
	lost     *connectors.DroppedFields // metadata with the name of one of our fields

	life wait.Lifetime
}

// Write adds messages [i, j) in one transaction. Without it, a server with appendfsync always would wait
// for its disk every 16 KiB.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	if err := w.gate(); err != nil {
		return err
	}

	ctx, cancel := limitRequest(ctx, w.life, 0)
	defer cancel()

	var copies textBlock
	copies.Grow(batch.Bytes() / max(1, batch.Len()) * (j - i))
	commands := make(rueidis.Commands, 0, j-i+2)
	commands = append(commands, w.redis.B().Multi().Build())
	for ; i < j; i++ {
		commands = append(commands, w.newCommand(&copies, batch, i))
	}

	results := w.redis.DoMulti(ctx, append(commands, w.redis.B().Exec().Build())...)
	if err := transactionError(results); err != nil {
		return w.wrapError("write to stream "+w.stream, cmp.Or(context.Cause(ctx), err))
	}

	return nil
}

// transactionError returns the first error, since the later ones follow from it.
func transactionError(results []rueidis.RedisResult) error {
	for _, result := range results {
		if err := result.Error(); err != nil {
			return err
		}
	}

	answers, err := results[len(results)-1].ToArray()
	for i := 0; err == nil && i < len(answers); i++ {
		err = answers[i].Error()
	}

	return err
}

// textBlock holds copies of what a write sends. The library continues to send a cancelled write, when
// the batch may already hold other messages.
type textBlock struct{ strings.Builder }

func (b *textBlock) add(text []byte) string {
	b.Write(text)
	return b.String()[b.Len()-len(text):]
}

func (w *writer) newCommand(copies *textBlock, batch *message.Batch, i int) rueidis.Completed {
	build := w.redis.B().Arbitrary("XADD").Keys(w.stream)
	if w.config.MaxLen > 0 {
		how := "="
		if w.config.ApproxTrim {
			how = "~"
		}

		build = build.Args("MAXLEN", how, strconv.FormatInt(w.config.MaxLen, 10))
	}

	build = build.Args("*", payloadField, copies.add(batch.Payload(i)))
	if id, ok := batch.Meta(i, route.MessageIDKey); ok {
		build = build.Args(idField, copies.add(route.IDText(new([32]byte), id)))
	} else {
		id := w.identity.MessageID(batch.Msg(i).Ordinal)
		build = build.Args(idField, hex.EncodeToString(id[:]))
	}

	for pair := range batch.MetaLen(i) {
		name, value := batch.MetaAt(i, pair)
		switch key := string(name); {
		case key == payloadField || key == idField:
			w.lost.Counter(key).Add(1)
		case !isInternal(key):
			build = build.Args(key, copies.add(value))
		}
	}

	return build.Build()
}

// WritesConcurrently implements connectors.ConcurrentWriter.
func (w *writer) WritesConcurrently() {}

// Close implements connectors.Writer. The connection belongs to the sink.
func (w *writer) Close() error { return w.life.Close() }
