package kafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/lib/combine"
	"github.com/mqbridge/mqb/route"
)

// endpoint is the common part of a source and a sink. Its client for metadata is created on first use.
type endpoint struct {
	config   *Config
	spec     *route.Spec
	settings settings

	descriptions combine.Group[struct{}, []string, topicResults]
	lastAnswer   atomic.Pointer[topicResults] // see shareLeaders
	configs      combine.Group[struct{}, []string, configResults]
	// partitionCount is that of the last description.
	partitionCount atomic.Int64
	// clusters has the ids that isInCluster has learned, by *Config.
	clusters sync.Map

	mu     sync.Mutex
	client *kgo.Client
	closed bool
}

func (e *endpoint) init(config *Config, spec *route.Spec, side route.Side) error {
	if errs := config.Validate(side); len(errs) > 0 {
		return connectors.Permanent(fmt.Errorf("route %s: kafka: %w", spec.Name, errors.Join(errs...)), "")
	}

	e.config, e.spec = config, spec
	e.settings, _ = config.settings(side)
	e.descriptions.Rest = func() time.Duration { return time.Duration(e.partitionCount.Load()) * restPerDescribed }
	e.settings.dial.Access = spec.Access
	e.settings.dial = e.settings.dial.WithCredentialCache()
	return nil
}

// logSettings logs unusual settings once per run.
func (e *endpoint) logSettings(log *slog.Logger) {
	if e.settings.dial.TLS.AcceptInvalidCerts {
		log.Warn("kafka: certificates are not verified (tls.accept_invalid_certs): an attacker on the network can read and change all data", "topic", e.config.Topic)
	}

	if len(e.settings.unused) > 0 {
		log.Info("kafka: options without effect", "topic", e.config.Topic, "options", e.settings.unused)
	}

	if dial.ThrottleOf(&e.settings.dial).Log.Swap(log) != nil {
		return // an earlier run has read the file
	}

	if _, unused, _ := dial.ReadProperties(e.settings.dial); len(unused) > 0 { // the clients report errors
		log.Info("kafka: keys of client_properties without effect (set those that you need in consumer_options or producer_options)", "keys", unused)
	}
}

// IsThrottled implements connectors.ThrottleReporter.
func (e *endpoint) IsThrottled() bool { return dial.ThrottleOf(&e.settings.dial).IsRecent() }

// sharedClient returns the shared client.
func (e *endpoint) sharedClient() (*kgo.Client, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return nil, e.wrapError("connect", errClosed)
	}

	if e.client == nil {
		c, err := dial.Client(e.settings.dial, kgo.MaxDecompressBatchBytes(unpackLimit(e.spec.MaxRecordBytes)))
		if err != nil {
			return nil, e.wrapError("connect", connectors.Permanent(err, ""))
		}

		e.client = c
	}

	return e.client, nil
}

var errClosed = errors.New("closed")

// withQueryTimeout limits metadata requests, so that an unreachable cluster causes an
// error soon.
func (e *endpoint) withQueryTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, 2*e.settings.dial.Timeout())
}

func (e *endpoint) Close() error {
	e.mu.Lock()
	c := e.client
	e.client, e.closed = nil, true
	e.mu.Unlock()
	if c != nil {
		c.Close()
	}

	return nil
}
