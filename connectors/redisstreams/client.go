package redisstreams

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/redis"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

// defaultTimeout is how long we wait for an answer from the server, unless url has write_timeout.
const defaultTimeout = 10 * time.Second

// limitRequest returns the context of a request that the server may hold for blockTime. It also ends with
// the session. It has no deadline, because the library can't cancel a request with one.
func (c *client) limitRequest(ctx context.Context, life wait.Lifetime, redis *dial.Session, blockTime time.Duration) (context.Context, context.CancelFunc) {
	ctx, end := life.Limit(ctx)
	ctx, cancel := context.WithCancelCause(ctx)
	watchdog := time.AfterFunc(blockTime+c.timeout, func() { cancel(fmt.Errorf("no answer after %v", c.timeout)) })
	unwatch := context.AfterFunc(redis.Lifetime(), func() { cancel(context.Cause(redis.Lifetime())) })

	return ctx, func() {
		unwatch()
		watchdog.Stop()
		end()
	}
}

// causeOf returns why a request has failed: the server's reply, or else the end of its context.
func causeOf(ctx context.Context, err error) error {
	if dial.ErrorCode(err) != "" {
		return err
	}

	if ctx.Err() == nil && errors.Is(err, context.Canceled) {
		return errors.New(err.Error()) // Another request has cancelled a shared dial, and this one must be retried.
	}

	return cmp.Or(context.Cause(ctx), err)
}

var nodePeers connectors.Scoped[dial.Peers]

// client is what a source and a sink have in common: their configuration, and one link for all runs of the
// route on this node.
type client struct {
	config  *Config
	spec    *route.Spec
	stream  string
	peers   *dial.Peers
	timeout time.Duration

	mu     sync.Mutex
	link   *dial.Link
	closed bool
}

func newClient(config *Config, site connectors.Site) *client {
	options, _ := config.clientOptions() // openLink reports the error

	return &client{
		config: config, spec: site.Spec, stream: cmp.Or(config.Stream, site.Spec.Name),
		peers: nodePeers.In(site.Env.Scope), timeout: cmp.Or(max(0, options.ConnWriteTimeout), defaultTimeout),
	}
}

// connect returns the current session. A reader keeps it for its run, so that a failover ends the run and
// the next one asks the new primary what is unacknowledged.
func (c *client) connect(ctx context.Context) (redis *dial.Session, err error) {
	link, err := c.openLink()
	if err == nil {
		redis, err = link.Session(ctx)
	}

	if err != nil {
		return nil, c.wrapError("connect to "+route.MaskURL(c.config.URL), err)
	}

	return redis, nil
}

func (c *client) openLink() (*dial.Link, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return nil, context.Canceled
	}

	if c.link != nil {
		return c.link, nil
	}

	options, err := c.config.clientOptions()
	if err != nil {
		return nil, err
	}

	if c.config.TLS.Given() || options.TLSConfig != nil {
		if options.TLSConfig, err = c.config.TLS.Client(c.spec.Access); err != nil {
			return nil, err
		}
	}

	c.link = dial.NewLink(options, c.peers, c.spec.Access, c.timeout)

	return c.link, nil
}

// warnOfSession logs what is unusual about the connection of a run.
func (c *client) warnOfSession(redis *dial.Session, log *slog.Logger) {
	c.config.TLS.WarnInsecure(log, "redis")
	if redis.Notice != "" {
		log.Warn("redis: "+redis.Notice, "stream", c.stream)
	}
}

// Check implements connectors.Source and connectors.Sink. In a cluster, it asks the node of the stream.
func (c *client) Check(ctx context.Context) error {
	redis, err := c.connect(ctx)
	if err != nil {
		return err
	}

	if err := redis.Do(ctx, redis.B().Ping().Build().SetSlot(c.stream)).Error(); err != nil {
		return c.wrapError("connect", err)
	}

	return nil
}

// Connect implements connectors.Connector.
func (c *client) Connect(ctx context.Context) error { return c.Check(ctx) }

// Close implements connectors.Source and connectors.Sink.
func (c *client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.closed = true
	if c.link != nil {
		c.link.Close()
	}

	return nil
}

// findNewest returns the id of the newest entry in a range, or firstID if there is none.
func (c *client) findNewest(ctx context.Context, redis *dial.Session, from, to string) (string, error) {
	entries, err := redis.Do(ctx, redis.B().Xrevrange().Key(c.stream).End(to).Start(from).Count(1).Build()).AsXRangeSlices()
	if len(entries) == 0 {
		return firstID, err
	}

	return entries[0].ID, err
}
