// Package static is the "static" endpoint. As an input it repeats the same body. Records
// depend only on their number, so a run can resume at any position on any node. As an
// output it answers each message with the body.
package static

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Config is the configuration of the endpoint. A plain string is the body.
type Config struct {
	Body string `yaml:"body" template:"true" doc:"Payload of every record. ${gen:counter}, ${gen:uuid}, ${gen:now}, ${gen:timestamp} (milliseconds) and ${gen:random(1,100)} are new in each record. ${env:NAME} is an environment variable. An output also has the values of the message: ${payload:id}, ${metadata:key} and ${message:payload}. ${… | base64} encodes a value. Write $${…} for the text ${…}."`
	// Raw only affects replies, where any other body becomes a JSON string.
	Raw      bool              `yaml:"raw" doc:"In a reply: send the body unchanged instead of as a JSON string; inputs ignore it"`
	Metadata map[string]string `yaml:"metadata" doc:"Metadata of every record"`

	body *route.Template
}

// FromScalar reads `static: body`.
func (c *Config) FromScalar(s string) error {
	c.Body = s
	return nil
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "An input repeats the same record, or gives it once in each run of a `schedule`. An output answers each message with the body, for a caller or for the step `lookup`."
}

// TakesLetters says that this output keeps no dead letters.
func (*Config) TakesLetters(any) *route.ConfigError {
	return &route.ConfigError{Msg: "static keeps nothing, so dead letters would be lost", Hint: "use a file or a topic"}
}

// Validate compiles the body.
func (c *Config) Validate(route.Side) []error {
	var err error
	if c.body, err = route.CompileBody(c.Body); err != nil {
		return []error{fmt.Errorf("body: %w", err)}
	}

	return nil
}

// isJSON reports whether values in the body need escapes. Without a content type, a body that looks
// like JSON gets them too, so that a caller can't add fields to it.
func (c *Config) isJSON() bool {
	for name, value := range c.Metadata {
		if strings.EqualFold(name, "content-type") {
			return strings.Contains(strings.ToLower(value), "json")
		}
	}

	return strings.IndexAny(strings.TrimSpace(c.Body), "{[") == 0
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "static",
			NewConfig: func() any { return new(Config) },
			Inputs:    []route.Example{{YAML: `static: "x"`}},
			Outputs:   []route.Example{{YAML: `static: ok`, OtherSide: `http: {url: "0.0.0.0:8080"}`}},
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{Answers: true, Durable: true, Locality: route.Shared, Why: "a caller that tries again gets another answer"}
			},
			Source: func(config any) route.SourceCapabilities {
				c, _ := config.(*Config)
				random := c != nil && c.body != nil && c.body.IsRandom()
				why := ""
				if random {
					why = "the body has generated values, which change when a record is generated again"
				}

				return route.SourceCapabilities{
					Why:              why,
					StableIdentity:   !random,
					Random:           random,
					Resume:           route.ResumeAtPosition,
					NumberedPosition: true,
					EndsItself:       true,
					OneResult:        true,
					Previewable:      true,
					Locality:         route.Shared,
				}
			},
			URIs: []route.URI{{Scheme: "static", Host: "body", Path: "body"}},
		},
		NewSource: func(config any, _ connectors.Site) (connectors.Source, error) {
			return &source{config: config.(*Config)}, nil
		},
		NewSink: func(config any, _ connectors.Site) (connectors.Sink, error) {
			return connectors.OpenFunc(config.(*Config).openWriter), nil
		},
	}
}

// batchBytes is the memory that one batch takes from the process's budget.
const batchBytes = 256 << 10

type source struct{ config *Config }

func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: "0", PartSource: "static"}}, nil
}

// Identify returns "", because positions don't depend on the configuration.
func (s *source) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

func (s *source) Open(_ context.Context, claim connectors.Claim) (connectors.Reader, error) {
	position := claim.Record.Position
	n, ok := position.Number()
	if !position.IsZero() && !ok {
		return nil, connectors.Permanent(fmt.Errorf("static: invalid position %q: it is not a record number", position.Sort), "")
	}

	if s.config.body == nil { // the configuration was not decoded from YAML
		if errs := s.config.Validate(route.Input); errs != nil {
			return nil, connectors.Permanent(errs[0], "")
		}
	}

	body := s.config.body
	text := body.AppendGenerated(nil, math.MaxInt32) // a sample, if records differ
	r := &reader{
		body:  text,
		meta:  s.config.Metadata,
		names: slices.Sorted(maps.Keys(s.config.Metadata)),
		pool:  message.NewPool(claim.Budget, batchBytes),
		limit: int64(min(claim.Spec.BatchSize, max(1, batchBytes/(len(text)+1)))),
		end:   math.MaxInt64,
		next:  n,
	}
	if body.HasGenerated() {
		r.generated = body
	}

	// As in mq-bridge, a drain has batch_size records, even if they need several batches.
	if claim.Spec.Schedule != nil {
		r.end = 1
	} else if claim.Spec.ExitOnEmpty {
		r.end = int64(claim.Spec.BatchSize)
	}

	r.framed = len(r.names) == 0 && !bytes.ContainsRune(text, '\n')
	r.life = wait.NewLifetime()
	return r, nil
}

func (s *source) Check(context.Context) error { return nil }
func (s *source) Close() error                { return nil }

type reader struct {
	body      []byte
	generated *route.Template // replaces body if records differ
	meta      map[string]string
	names     []string // of meta, sorted
	framed    bool
	pool      *message.Pool
	limit     int64 // records in a batch
	end       int64 // record number at which the input ends
	next      int64

	life wait.Lifetime
}

// Read returns the next batch.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	if r.next >= r.end {
		return nil, connectors.ErrEndOfInput
	}

	ctx, cancel := r.life.Limit(ctx)
	defer cancel()
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	batch.Positions = r
	batch.From = newPosition(r.next)
	for range min(r.limit, r.end-r.next) {
		off := len(batch.Arena)
		if r.generated != nil {
			batch.Arena = r.generated.AppendGenerated(batch.Arena, r.next)
		} else {
			batch.Arena = append(batch.Arena, r.body...)
		}

		size := len(batch.Arena) - off
		batch.Arena = append(batch.Arena, '\n')
		batch.Add(off, size, r.next, r.next+1)
		r.next++
		for _, name := range r.names {
			batch.AddMeta(name, []byte(r.meta[name]))
		}
	}

	if r.framed {
		batch.MarkFramed()
	}

	batch.Read = batch.Len()
	batch.End = newPosition(r.next)
	return batch, nil
}

// After implements message.Positioner.
func (r *reader) After(msg *message.Message) message.Position { return newPosition(msg.Next) }

// NameRecord implements recordname.Namer.
func (*reader) NameRecord(msg *message.Message) string {
	return fmt.Sprint("static message ", msg.Ordinal+1)
}

func newPosition(n int64) message.Position { return message.Position{Sort: message.SortKey(n)} }

// Settle does nothing, since there is nothing to free.
func (r *reader) Settle(context.Context, message.Position) error { return nil }

// Lag is always 0, since no records wait.
func (r *reader) Lag() int64 { return 0 }

func (r *reader) Close() error { return r.life.Close() }
