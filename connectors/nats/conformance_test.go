//go:build servers

package nats_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// Blocked is longer than a round trip on a busy machine.
const blocked = 200 * time.Millisecond

func TestStreamSource(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	sourcetest.Run(t, sourcetest.Harness{
		Blocked: blocked,
		New: func(t *testing.T) *sourcetest.Subject {
			stream := newStream(t, server)
			return &sourcetest.Subject{
				Spec: &route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 1000, OnError: route.OnErrorStop},
				Open: func(t *testing.T) connectors.Source {
					// Few messages in a request, so that most behaviours need several.
					return newSource(t, "url: %s, stream: %s, prefetch_count: 7", server.URL(), stream.config.Name)
				},
				Append:  func(t *testing.T, from, n int) { stream.publish(t, "a", from, n) },
				Payload: payload,
				Resumes: true,
				LoseHead: func(t *testing.T, n int) {
					if err := stream.Purge(t.Context(), jetstream.WithPurgeSequence(uint64(n+1))); err != nil {
						t.Fatal(err)
					}
				},
				Replace: func(t *testing.T) {
					if err := stream.js.DeleteStream(t.Context(), stream.config.Name); err != nil {
						t.Fatal(err)
					}

					stream.create(t)
					stream.publish(t, "a", 0, 50)
				},
				AppendBad: func(t *testing.T) {
					if _, err := stream.js.Publish(t.Context(), stream.subject("a"), make([]byte, 2000)); err != nil {
						t.Fatal(err)
					}
				},
			}
		},
	})
}

// liveSource delays publishing until somebody reads, because core NATS stores nothing.
type liveSource struct {
	connectors.Source
	published *publisher
}

func (s liveSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	reader, err := s.Source.Open(ctx, claim)
	s.published.start()
	return reader, err
}

func (p *publisher) publish(payloads ...[]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = append(p.waiting, payloads...)
	if !p.started {
		return
	}

	for _, payload := range p.waiting {
		if err := p.conn.Publish(p.subject, payload); err != nil {
			p.t.Error(err)
		}
	}

	p.waiting = nil
	if err := p.conn.Flush(); err != nil {
		p.t.Error(err)
	}
}

func (p *publisher) start() {
	p.mu.Lock()
	p.started = true
	p.mu.Unlock()
	p.publish()
}

func TestCoreSource(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	sourcetest.Run(t, sourcetest.Harness{
		Blocked: blocked,
		New: func(t *testing.T) *sourcetest.Subject {
			published := &publisher{t: t, conn: server.Client(t), subject: natsgo.NewInbox()}
			return &sourcetest.Subject{
				Open: func(t *testing.T) connectors.Source {
					return liveSource{newSource(t, "url: %s, subject: %s, no_jetstream: true", server.URL(), published.subject), published}
				},
				Append: func(_ *testing.T, from, n int) {
					var payloads [][]byte
					for i := range n {
						payloads = append(payloads, payload(from+i))
					}

					published.publish(payloads...)
				},
				Payload: payload,
			}
		},
	})
}

func TestStreamSink(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	sinktest.Run(t, sinktest.Harness{
		Blocked: blocked,
		New: func(t *testing.T) *sinktest.Subject {
			stream := newStream(t, server, func(c *jetstream.StreamConfig) { c.MaxMsgSize = 1000 })
			proxy := harness.NewProxy(t, server.Addr)
			return &sinktest.Subject{
				Open: func(t *testing.T) connectors.Sink {
					return newSink(t, "url: %s, stream: %s, subject: %s, deduplicate: true", proxy.Addr, stream.config.Name, stream.subject("a"))
				},
				Rows:    stream.payloads,
				Refused: func(int) []byte { return make([]byte, 2000) },
				Absorbs: true,
				Troubles: []sinktest.Trouble{
					{Name: "the stream is full", Begin: stream.changeFor(func(c *jetstream.StreamConfig) { c.MaxMsgs, c.Discard = 5, jetstream.DiscardNew })},
					{Name: "the subject is full", Begin: stream.changeFor(func(c *jetstream.StreamConfig) {
						c.MaxMsgsPerSubject, c.Discard, c.DiscardNewPerSubject = 5, jetstream.DiscardNew, true
					})},
					{Name: "no stream answers", Begin: stream.changeFor(func(c *jetstream.StreamConfig) { c.Subjects = []string{stream.subject("other")} })},
				},
				Silence: func(*testing.T) func() {
					proxy.Still(harness.Replies)
					return proxy.Heal
				},
				Block: func(*testing.T) func() {
					proxy.Still(harness.Replies)
					return proxy.Heal
				},
			}
		},
	})
}

// changeFor returns a function that changes the configuration of the stream until end is called.
func (s *testStream) changeFor(change func(*jetstream.StreamConfig)) func(t *testing.T) (end func()) {
	return func(t *testing.T) func() {
		update := func(config jetstream.StreamConfig) {
			if _, err := s.js.UpdateStream(t.Context(), config); err != nil {
				t.Fatal(err)
			}
		}

		changed := s.config
		change(&changed)
		update(changed)
		return func() { update(s.config) }
	}
}

func TestOverloadedStreamSink(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	sinktest.Run(t, sinktest.Harness{
		New: func(t *testing.T) *sinktest.Subject {
			stream, overloaded := newOverloadedStream(t, server)
			return &sinktest.Subject{
				Open: func(t *testing.T) connectors.Sink {
					return newSink(t, "url: %s, subject: %s, deduplicate: true", server.URL(), stream.subject("a"))
				},
				Rows:     overloaded.payloads,
				Absorbs:  true,
				FailOnce: overloaded.failOnce,
			}
		},
	})
}

func TestCoreSink(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	sinktest.Run(t, sinktest.Harness{
		Blocked: blocked,
		New: func(t *testing.T) *sinktest.Subject {
			conn, subject := server.Client(t), natsgo.NewInbox()
			subscription, err := conn.SubscribeSync(subject)
			if err = errors.Join(err, conn.Flush()); err != nil {
				t.Fatal(err)
			}

			proxy := harness.NewProxy(t, server.Addr)
			var rows [][]byte
			return &sinktest.Subject{
				Open: func(t *testing.T) connectors.Sink {
					return newSink(t, "url: %s, subject: %s, no_jetstream: true", proxy.Addr, subject)
				},
				Rows: func(t *testing.T) [][]byte {
					if err := conn.Flush(); err != nil {
						t.Fatal(err)
					}

					for n, _, _ := subscription.Pending(); n > 0; n-- {
						msg, err := subscription.NextMsg(time.Second)
						if err != nil {
							t.Fatal(err)
						}

						rows = append(rows, msg.Data)
					}

					return rows
				},
				Block: func(*testing.T) func() {
					proxy.Still(harness.Replies)
					return proxy.Heal
				},
			}
		},
	})
}

func TestServiceSource(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	sourcetest.Run(t, sourcetest.Harness{
		Blocked: blocked,
		New: func(t *testing.T) *sourcetest.Subject {
			published := &publisher{t: t, conn: server.Client(t), subject: natsgo.NewInbox()}
			return &sourcetest.Subject{
				Open: func(t *testing.T) connectors.Source {
					return liveSource{newSource(t, "url: %s, subject: %s, no_jetstream: true, request_reply: true", server.URL(), published.subject), published}
				},
				Append: func(_ *testing.T, from, n int) {
					var payloads [][]byte
					for i := range n {
						payloads = append(payloads, payload(from+i))
					}

					published.publish(payloads...)
				},
				Payload: payload,
			}
		},
	})
}

func TestRequestSink(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	sinktest.Run(t, sinktest.Harness{
		Blocked: blocked,
		New: func(t *testing.T) *sinktest.Subject {
			subject := natsgo.NewInbox()
			var mu sync.Mutex
			var rows [][]byte
			var isBusy atomic.Bool
			answer(t, server, subject, func(msg *natsgo.Msg) {
				mu.Lock()
				defer mu.Unlock()
				if isBusy.Load() {
					_ = msg.RespondMsg(&natsgo.Msg{Header: natsgo.Header{"Nats-Service-Error-Code": {"503"}, "Retry-After": {"2"}}})
					return
				}

				if len(msg.Data) == 2000 {
					_ = msg.RespondMsg(&natsgo.Msg{Header: natsgo.Header{"Nats-Service-Error-Code": {"422"}}})
					return
				}

				rows = append(rows, msg.Data)
				_ = msg.Respond(nil)
			})
			proxy := harness.NewProxy(t, server.Addr)
			return &sinktest.Subject{
				Open: func(t *testing.T) connectors.Sink {
					return newSink(t, "url: %s, subject: %s, no_jetstream: true, request_reply: true", proxy.Addr, subject)
				},
				Rows: func(*testing.T) [][]byte {
					mu.Lock()
					defer mu.Unlock()
					// Requests are on their way at the same time.
					slices.SortFunc(rows, func(a, b []byte) int { return cmp.Or(len(a)-len(b), bytes.Compare(a, b)) })
					return slices.Clone(rows)
				},
				Refused: func(int) []byte { return make([]byte, 2000) },
				Troubles: []sinktest.Trouble{{Name: "the service is busy", Pause: 2 * time.Second, Begin: func(*testing.T) func() {
					isBusy.Store(true)
					return func() { isBusy.Store(false) }
				}}},
				Block: func(*testing.T) func() {
					proxy.Still(harness.Replies)
					return proxy.Heal
				},
			}
		},
	})
}
