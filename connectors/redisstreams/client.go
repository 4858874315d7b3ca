package redisstreams

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/redis"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/route"
)

// answerTimeout is how long we wait for an answer from the server.
const answerTimeout = 10 * time.Second

var errNoAnswer = fmt.Errorf("no answer after %v", answerTimeout)

// limitRequest returns the context of a request that the server may hold for blockTime. It ends with
// errNoAnswer as its cause. It has no deadline, because the library can't cancel a request with one.
func limitRequest(ctx context.Context, life wait.Lifetime, blockTime time.Duration) (context.Context, context.CancelFunc) {
	ctx, end := life.Limit(ctx)
	ctx, cancel := context.WithCancelCause(ctx)
	watchdog := time.AfterFunc(blockTime+answerTimeout, func() { cancel(errNoAnswer) })
	return ctx, func() {
		watchdog.Stop()
		end()
	}
}

// client is what a source and a sink have in common: their configuration, and one client of the
// library for all runs of the route on this node. It reconnects by itself, and never repeats a
// write.
type client struct {
	config *Config
	spec   *route.Spec
	stream string

	mu     sync.Mutex
	redis  rueidis.Client
	closed bool
}

func newClient(config *Config, spec *route.Spec) *client {
	return &client{config: config, spec: spec, stream: cmp.Or(config.Stream, spec.Name)}
}

// connect returns the client of the library.
func (c *client) connect() (rueidis.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return nil, c.wrapError("connect", context.Canceled)
	}

	if c.redis != nil {
		return c.redis, nil
	}

	operation := "connect to " + route.MaskURL(c.config.URL)
	options, err := rueidis.ParseURL(c.config.URL)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: redis: url is not an address", c.spec.Name), "")
	}

	if c.config.TLS.Given() || options.TLSConfig != nil {
		if options.TLSConfig, err = c.config.TLS.Client(c.spec.Access); err != nil {
			return nil, c.wrapError(operation, err)
		}

		options.TLSConfig.ServerName, _, _ = net.SplitHostPort(options.InitAddress[0])
	}

	options.Username, options.Password = cmp.Or(c.config.Username, options.Username), cmp.Or(c.config.Password, options.Password)
	if c.redis, err = dial.Connect(options, c.spec.Access, answerTimeout); err != nil {
		c.redis = nil
		return nil, c.wrapError(operation, err)
	}

	return c.redis, nil
}

// Check implements connectors.Source and connectors.Sink.
func (c *client) Check(ctx context.Context) error {
	redis, err := c.connect()
	if err != nil {
		return err
	}

	if err := redis.Do(ctx, redis.B().Ping().Build()).Error(); err != nil {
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
	if c.redis != nil {
		c.redis.Close()
	}

	return nil
}

// findNewest returns the id of the newest entry in a range, or firstID if there is none.
func (c *client) findNewest(ctx context.Context, redis rueidis.Client, from, to string) (string, error) {
	entries, err := redis.Do(ctx, redis.B().Xrevrange().Key(c.stream).End(to).Start(from).Count(1).Build()).AsXRangeSlices()
	if len(entries) == 0 {
		return firstID, err
	}

	return entries[0].ID, err
}

// checkDurability reads whether the server syncs what it acknowledges. Settings that can't be read
// count as missing.
func (c *client) checkDurability(ctx context.Context, redis rueidis.Client, log *slog.Logger) error {
	settings, err := redis.Do(ctx, redis.B().ConfigGet().Parameter("append*", "maxmemory-policy").Build()).AsStrMap()
	if err == nil && settings["appendonly"] == "yes" && settings["appendfsync"] == "always" && settings["maxmemory-policy"] == "noeviction" {
		return nil
	}

	const hint = "set appendonly yes, appendfsync always and maxmemory-policy noeviction"
	if c.spec.RequiredDelivery != "" && c.spec.RequiredDelivery != route.AtMostOnce {
		return connectors.Permanent(fmt.Errorf("route %s: redis: the server can lose entries that it acknowledged, so the route is at-most-once and not %s", c.spec.Name, c.spec.RequiredDelivery), hint)
	}

	log.Warn("redis: a crash of the server can lose entries that it acknowledged ("+hint+")", "stream", c.stream)
	return nil
}

// remedies say what an answer of the server means and what to do about it. The route keeps retrying,
// so it recovers once the problem is fixed on the server.
var remedies = []struct{ prefix, hint string }{
	{"NOAUTH", "set username and password"},
	{"WRONGPASS", "check username and password"},
	{"NOPERM", "give the user this permission"},
	{"WRONGTYPE", "the key is not a stream: choose another name"},
	{"OOM", "the server has reached its maxmemory: free some, or set maxlen"},
	{"READONLY", "connect to the primary server"},
	{"NOGROUP", "the consumer group was deleted while the route ran"},
}

// wrapError adds the operation, the class and a hint to an error.
func (c *client) wrapError(operation string, err error) error {
	wrapped := fmt.Errorf("route %s: redis: %s: %w", c.spec.Name, operation, err)
	if errors.Is(err, context.Canceled) {
		return wrapped
	}

	for _, remedy := range remedies {
		if strings.HasPrefix(err.Error(), remedy.prefix) {
			return &connectors.Error{Class: connectors.ClassRetryable, Err: wrapped, Hint: remedy.hint}
		}
	}

	return connectors.Connection(wrapped)
}
