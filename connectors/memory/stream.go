package memory

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// StreamConfig is the configuration of the endpoint stream_buffer.
type StreamConfig struct {
	Topic         string        `yaml:"topic" names:"nothing" required:"true" doc:"The name of the streams on this node."`
	CorrelationID string        `yaml:"correlation_id" doc:"Input: the stream to read. An output takes it from the metadata correlation_id of each message."`
	Capacity      int           `yaml:"capacity" default:"100" min:"1" doc:"Maximum number of unread messages of a stream. Writers wait when it is full."`
	IdleTTL       time.Duration `yaml:"idle_ttl_secs" default:"3600" min:"0s" doc:"How long to keep a stream that nobody reads or writes. 0 means forever."`
}

// Summary implements route.Summarizer.
func (*StreamConfig) Summary() string {
	return "Many streams in the memory of one node, such as the answers to requests. The output appends each message to the stream that its metadata `correlation_id` names. An input reads one stream."
}

// Validate checks the configuration.
func (c *StreamConfig) Validate(side route.Side) []error {
	switch {
	case side == route.Input && c.CorrelationID == "":
		return []error{&route.ConfigError{Field: "correlation_id", Msg: "is required on an input", Hint: "the stream to read, such as request-42"}}
	case side == route.Output && c.CorrelationID != "":
		return []error{&route.ConfigError{Field: "correlation_id", Msg: "has no effect on an output, which writes many streams", Hint: "remove it, and set the metadata correlation_id of each message"}}
	}

	return nil
}

const (
	metaCorrelationID = "correlation_id"
	// maxStreamBytes bounds all streams of a node (invariant 8).
	maxStreamBytes = 256 << 20
	// streamPatience is how long a writer waits for the reader of a full stream.
	streamPatience = 30 * time.Second
)

var nodeStreams = connectors.Scoped[registry]{New: newRegistry}

func (c *StreamConfig) streamName(id string) string {
	return url.PathEscape(c.Topic) + "/" + url.PathEscape(id)
}

// openStream returns a stream and counts a reference. It first removes all streams that nobody
// has used for their idle_ttl_secs.
func openStream(streams *registry, c *StreamConfig, id string) (*topic, error) {
	streams.removeIdle(time.Now())
	stream, err := streams.open(c.streamName(id), c.Capacity, 1)
	if err != nil {
		return nil, err
	}

	streams.mu.Lock()
	defer streams.mu.Unlock()
	stream.idleTTL = c.IdleTTL
	return stream, nil
}

// removeIdle removes the streams without an endpoint that nobody has used for their idleTTL.
func (r *registry) removeIdle(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.lastSweep) < time.Second {
		return
	}

	r.lastSweep = now
	for name, t := range r.topics {
		if t.refs > 0 || t.idleTTL == 0 || now.Sub(t.lastUsed) < t.idleTTL {
			continue
		}

		for _, log := range t.logs {
			log.settle(log.next)
		}

		delete(r.topics, name)
	}
}

// StreamType is the endpoint type stream_buffer.
func StreamType() connectors.Type {
	const why = "a stream is lost when its process ends"
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "stream_buffer",
			NewConfig: func() any { return new(StreamConfig) },
			Inputs:    []route.Example{{YAML: `stream_buffer: {topic: a, correlation_id: request-42}`}},
			Outputs:   []route.Example{{YAML: `stream_buffer: {topic: b}`}},
			Source: func(any) route.SourceCapabilities {
				return route.SourceCapabilities{Resume: route.ResumeByRedelivery, EndsItself: true, Locality: route.EveryNode, IgnoresPartitions: "each node reads its own stream", Why: why}
			},
			Sink: func(any) route.SinkCapabilities { return route.SinkCapabilities{Locality: route.EveryNode, Why: why} },
		},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			c := config.(*StreamConfig)
			stream, err := openStream(nodeStreams.In(site.Env.Scope), c, c.CorrelationID)
			if err != nil {
				return nil, connectors.Permanent(fmt.Errorf("route %s: stream_buffer: %w", site.Spec.Name, err), "")
			}

			return &source{topic: stream, node: site.Env.Node, keepUntilSettled: true}, nil
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			return connectors.OpenFunc(func(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
				return config.(*StreamConfig).newWriter(nodeStreams.In(site.Env.Scope), claim), nil
			}), nil
		},
	}
}

func (c *StreamConfig) newWriter(streams *registry, claim connectors.Claim) *streamWriter {
	return &streamWriter{config: c, streams: streams, gate: claim.Gate, patience: streamPatience, life: wait.NewLifetime()}
}

// streamWriter is a connectors.ConcurrentWriter.
type streamWriter struct {
	config   *StreamConfig
	streams  *registry
	gate     func() error
	patience time.Duration // how long each Write waits for full streams
	life     wait.Lifetime
}

func (*streamWriter) WritesConcurrently() {}

// Write implements connectors.PlainWriter. Messages without a correlation_id are refused. A full
// stream doesn't hold back the messages of others.
func (w *streamWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()
	waiting, cancel := context.WithTimeout(ctx, w.patience)
	defer cancel()

	var failed connectors.RowsError
	full := map[string]error{} // later messages of a stream must not overtake others
	rows := make([]int, 0, j-i)
	for i < j {
		id, _ := batch.Meta(i, metaCorrelationID)
		rows = rows[:0]
		for ; i < j; i++ {
			if next, _ := batch.Meta(i, metaCorrelationID); string(next) != string(id) {
				break
			}

			rows = append(rows, i)
		}

		left, err := rows, full[string(id)]
		if err == nil {
			left, err = w.append(waiting, string(id), batch, rows)
		}

		if err != nil && (ctx.Err() != nil || errors.Is(err, connectors.ErrGateClosed)) {
			return err
		}

		if err != nil {
			full[string(id)] = err
		}

		for _, row := range left {
			failed.Add(row, err)
		}
	}

	return failed.AsError()
}

// append appends messages to a stream. After an error, it returns those that are not appended.
func (w *streamWriter) append(ctx context.Context, id string, batch *message.Batch, rows []int) (left []int, err error) {
	if id == "" {
		return rows, connectors.Permanent(errors.New("stream_buffer: the message has no metadata correlation_id"), "set it, for example with the header correlation_id of a request")
	}

	if w.streams.held.Load() >= maxStreamBytes {
		return rows, &connectors.Error{Class: connectors.ClassRetryable, Err: fmt.Errorf("stream_buffer %s: unread messages take %d MiB", w.config.Topic, maxStreamBytes>>20),
			Hint: "read the streams, or forget them earlier with idle_ttl_secs"}
	}

	stream, err := openStream(w.streams, w.config, id)
	if err != nil {
		return rows, err
	}
	defer stream.close()

	left, err = stream.logs[0].append(ctx, batch, rows, nil, w.gate)
	if errors.Is(err, context.DeadlineExceeded) {
		err = &connectors.Error{Class: connectors.ClassRetryable, Err: fmt.Errorf("stream_buffer %s: stream %s is full, and nobody reads it", w.config.Topic, id),
			Hint: "read it, or wait until idle_ttl_secs has passed"}
	}

	return left, err
}

func (w *streamWriter) Close() error { return w.life.Close() }
