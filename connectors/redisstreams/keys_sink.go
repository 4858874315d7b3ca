package redisstreams

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	dial "github.com/mqbridge/mqb/internal/dial/redis"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// keySink is the output redis_keys.
type keySink struct {
	*client
	settings *keysConfig
	keys     *destination.Template
	fenceKey string
}

func newKeySink(config any, site connectors.Site) (connectors.Sink, error) {
	c := config.(*keysConfig)
	keys, err := destination.Compile("key", c.Key, keyRule)
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	// The fence has the beginning of the keys, and so their hash tag.
	s := &keySink{client: newClient(c.connection(), site), settings: c, keys: keys, fenceKey: fencePrefix + c.key.Head() + "/" + site.Spec.Name}
	s.stream = s.fenceKey // Check asks its node

	return s, nil
}

// hashTag matches the beginning of keys that a cluster keeps in one slot.
var hashTag = regexp.MustCompile(`^[^{]*\{[^}]+\}`)

// Check implements connectors.Sink.
func (s *keySink) Check(ctx context.Context) error {
	redis, err := s.connect(ctx)
	if err != nil {
		return err
	}

	if redis.IsCluster() && !s.settings.isLookup && !hashTag.MatchString(s.settings.key.Head()) {
		return connectors.Permanent(fmt.Errorf("route %s: redis_keys: in a cluster, all keys must be in the hash slot of their fence", s.spec.Name),
			"begin key with a hash tag, such as {users}:${payload:id}")
	}

	return s.client.Check(ctx)
}

// Prepare implements connectors.Sink.
func (s *keySink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.open), s.Check(ctx)
}

func (s *keySink) open(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	redis, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	s.warnOfSession(redis, claim.Log)
	if s.settings.isLookup {
		return &keyReader{keySink: s, identity: claim.Identity(), life: wait.NewLifetime()}, nil
	}

	w := newKeyWriter(s, claim)
	if err := w.takeFence(ctx, true); err != nil {
		return nil, errors.Join(err, w.Close())
	}

	return w, nil
}

// keyReader answers lookups.
type keyReader struct {
	*keySink
	identity message.Identity
	life     wait.Lifetime
	key      []byte
}

// Write implements connectors.PlainWriter.
func (r *keyReader) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	return r.WriteReply(ctx, batch, i, j, message.NewBatch())
}

// WriteReply implements connectors.ReplyWriter. It uses a pipeline and not MGET, which can't span the
// slots of a cluster, and takes a key of another type for a missing one.
func (r *keyReader) WriteReply(ctx context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	redis, err := r.connect(ctx)
	if err != nil {
		return err
	}

	var failed connectors.RowsError
	commands, askers := r.makeCommands(redis, batch, i, j, &failed)

	ctx, cancel := r.limitRequest(ctx, r.life, redis, 0)
	defer cancel()

	for k, result := range redis.DoMulti(ctx, commands...) {
		switch value, err := result.AsBytes(); {
		case err == nil:
			replies.Append(value, batch.Msg(askers[k]).Ordinal, batch.Msg(askers[k]).Next)
		case dial.ErrorCode(err) == "WRONGTYPE":
			failed.Add(askers[k], badRecord(errors.New("redis: the key has another type than a string")))
		case !rueidis.IsRedisNil(err):
			return r.wrapError("read keys", causeOf(ctx, err))
		}
	}

	return failed.Result(j - i)
}

// makeCommands leaves out the messages that lack a value for their key, so they find nothing.
func (r *keyReader) makeCommands(redis *dial.Session, batch *message.Batch, i, j int, failed *connectors.RowsError) (commands rueidis.Commands, askers []int) {
	for m := i; m < j; m++ {
		var err error
		if r.key, err = r.keys.Append(r.key[:0], batch, m, r.identity); err == nil {
			commands, askers = append(commands, redis.B().Get().Key(string(r.key)).Build()), append(askers, m)
		} else if _, hasValues := r.settings.key.Append(nil, batch, m, route.RenderOptions{}); hasValues {
			failed.Add(m, err)
		}
	}

	return commands, askers
}

// Close implements connectors.Writer. The connection belongs to the sink.
func (r *keyReader) Close() error { return r.life.Close() }

func badRecord(err error) error { return &connectors.Error{Class: connectors.ClassData, Err: err} }
