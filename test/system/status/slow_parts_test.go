//go:build servers

package status

import (
	"context"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type pagesConfig struct {
	Takes  time.Duration `yaml:"takes" default:"0ms"`
	HasLag bool          `yaml:"has_lag" default:"true"`
	Window int           `yaml:"window" default:"1000"`
}

// pagesType reads the topic one batch_size at a time.
func (w *world) pagesType() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{Name: "pages", NewConfig: func() any { return new(pagesConfig) }, Source: func(any) route.SourceCapabilities {
			return route.SourceCapabilities{StableIdentity: true, Resume: route.ResumeAtPosition, NumberedPosition: true, Locality: route.Shared}
		}},
		NewSource: func(config any, _ connectors.Site) (connectors.Source, error) {
			return pages{topic{w}, config.(*pagesConfig)}, nil
		},
	}
}

type pages struct {
	topic
	config *pagesConfig
}

func (p pages) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	if err := p.w.fail("list"); err != nil {
		return nil, err
	}

	return p.topic.Partitions(ctx)
}

func (p pages) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	opened, err := p.topic.Open(ctx, claim)
	if err != nil {
		return nil, err
	}

	return &pageReader{opened.(*reader), p.config, min(claim.Spec.BatchSize, p.config.Window)}, nil
}

func (p pages) Backlogs(_ context.Context, from []connectors.Committed) (backlogs []connectors.Backlog, _ error) {
	for _, committed := range from {
		read, _ := committed.Position.Number()
		backlogs = append(backlogs, connectors.Backlog{Count: p.w.records.Load() - read})
	}

	return backlogs, nil
}

type pageReader struct {
	*reader
	config *pagesConfig
	size   int
}

func (r *pageReader) Read(ctx context.Context) (*message.Batch, error) {
	batch, err := r.readAtMost(ctx, int64(r.size))
	if err != nil {
		return nil, err
	}

	if err := wait.Sleep(ctx, r.config.Takes); err != nil {
		batch.Release()
		return nil, err
	}

	return batch, nil
}

func (r *pageReader) Lag() int64 {
	if !r.config.HasLag {
		return -1
	}

	return r.w.records.Load() - r.next
}

type poolConfig struct {
	Takes          time.Duration `yaml:"takes" default:"0ms"`
	MaxConnections int           `yaml:"max_connections" default:"100" limits:"connections"`
}

// poolType is an output that borrows a connection for each write.
func poolType(t *testing.T) connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{Name: "pool", NewConfig: func() any { return new(poolConfig) }, Sink: func(any) route.SinkCapabilities {
			return route.SinkCapabilities{Durable: true, Locality: route.Shared}
		}},
		NewSink: func(config any, _ connectors.Site) (connectors.Sink, error) {
			settings := config.(*poolConfig)
			driver := pool.Driver{
				Connect: func(context.Context) (pool.Conn, error) { return pooledConn{}, nil },
				Reuse:   func(context.Context, pool.Conn, time.Duration) error { return nil },
			}

			shared := pool.NewClient(driver, pool.Options{Max: settings.MaxConnections})
			t.Cleanup(func() { _ = shared.Close() })

			return &connectors.ConnectionSink[*pool.Client]{
				Connect:    func(context.Context) (*pool.Client, error) { return shared, nil },
				Disconnect: func(*pool.Client) {},
				OpenWriter: func(_ context.Context, client *pool.Client, _ connectors.Claim) (connectors.Writer, error) {
					return poolWriter{client, settings.Takes}, nil
				},
			}, nil
		},
	}
}

type pooledConn struct{}

func (pooledConn) IsReusable() bool { return true }
func (pooledConn) Close() error     { return nil }

type poolWriter struct {
	client *pool.Client
	takes  time.Duration
}

func (w poolWriter) Write(ctx context.Context, _ *message.Batch, _, _ int) error {
	lease, err := w.client.Acquire(ctx)
	if err != nil {
		return err
	}
	defer lease.Release()

	return wait.Sleep(ctx, w.takes)
}

func (poolWriter) Close() error { return nil }

// slowStep takes the same time for each batch, as a call of a service does.
type slowStep struct {
	Takes time.Duration `yaml:"takes"`
}

func slowStepType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{Name: "slow", NewConfig: func() any { return new(slowStep) }, Input: true, Output: true,
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, ReplaySame: true}
			}},
		New: func(config any, _ connectors.Site) (connectors.Stage, error) {
			return connectors.StageFunc(func() connectors.Middleware { return config.(*slowStep) }), nil
		},
	}
}

func (s *slowStep) Process(ctx context.Context, _ *message.Batch) error {
	return wait.Sleep(ctx, s.Takes)
}

func (*slowStep) Close() error { return nil }
