// Package sequence is the "sequence" endpoint: an input that reads several inputs one after the
// other, such as a table and then its changes.
package sequence

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Config is the configuration of the endpoint.
type Config struct {
	Endpoints []route.InputEndpoint `yaml:"endpoints" names:"nothing" required:"true" min:"1" doc:"The inputs, in the order in which to read them. Each needs a single partition, such as one file or a topic with one partition."`
	CursorID  string                `yaml:"cursor_id" doc:"Accepted for compatibility, without effect: the route stores the position under its own name."`
}

var (
	_ route.InputLister  = (*Config)(nil)
	_ route.LoopDetector = (*Config)(nil)
)

// maxPhases limits the number of endpoints, since each record number includes the index of its endpoint.
const (
	maxPhases = 1000
	phaseBits = 52 // bits of a record number that the endpoint may use
)

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Reads several inputs one after the other: each to its end, and the last one for as long as the route runs. " +
		"Later inputs are opened once before the first one is read. So a replication slot exists from then on, and no change is missed in between. A topic is read from its beginning.\n\n" +
		"A row that changes while its table is read arrives twice: as a row, and as a change. Write it by its key.\n\n" +
		"```yaml\ninput:\n  sequence:\n    endpoints:\n      - sqlx: {url: \"postgres://mqb@db/shop\", table: orders, cursor_column: id}\n      - postgres_cdc: {url: \"postgres://mqb@db/shop\", publication: orders, create_publication: true}\n```"
}

// Validate checks the configuration.
func (c *Config) Validate(route.Side) (errs []error) {
	if len(c.Endpoints) > maxPhases {
		errs = append(errs, &route.ConfigError{Field: "endpoints", Msg: fmt.Sprintf("has more than %d entries", maxPhases)})
	}

	for i, e := range c.Endpoints {
		if e.Capabilities.Resume != route.ResumeAtPosition {
			errs = append(errs, &route.ConfigError{Field: "endpoints", Msg: fmt.Sprintf("entry %d, %s, can't resume at a position", i+1, e.Type),
				Hint: "use inputs with positions, such as file, kafka, sqlx with cursor_column or postgres_cdc"})
		}
	}

	return errs
}

// Inputs returns the inputs, for an output that must not write to one of them.
func (c *Config) Inputs() []route.InputEndpoint { return c.Endpoints }

// Reads reports whether one of the inputs would read what an output writes.
func (c *Config) Reads(output any) bool {
	for _, e := range c.Endpoints {
		if reads, ok := e.Config.(route.LoopDetector); ok && reads.Reads(output) {
			return true
		}
	}

	return false
}

// ForPreview implements route.PreviewConfig. The inputs keep their capabilities, so one that would need a
// note, such as postgres_cdc, is still refused.
func (c *Config) ForPreview() (config any, note string) {
	preview := *c
	preview.Endpoints = slices.Clone(c.Endpoints)
	for i, e := range preview.Endpoints {
		if input, ok := e.Config.(route.PreviewConfig); ok {
			preview.Endpoints[i].Config, _ = input.ForPreview()
		}
	}

	return &preview, ""
}

func (c *Config) capabilities() route.SourceCapabilities {
	out := route.SourceCapabilities{Resume: route.ResumeAtPosition, StableIdentity: true, Previewable: true, Locality: route.Shared}
	for i, e := range c.Endpoints {
		if i == 0 {
			out.StartsAtEnd, out.StartsAtGroup, out.Start = e.Capabilities.StartsAtEnd, e.Capabilities.StartsAtGroup, e.Capabilities.Start
		}

		out.StableIdentity = out.StableIdentity && e.Capabilities.StableIdentity
		out.Previewable = out.Previewable && e.Capabilities.Previewable
		out.CountsRows = out.CountsRows || e.Capabilities.CountsRows
		out.Renumbers = out.Renumbers || e.Capabilities.Renumbers
		out.Rereads = cmp.Or(out.Rereads, e.Capabilities.Rereads)
		out.OnlyChanges = cmp.Or(out.OnlyChanges, e.Capabilities.OnlyChanges)
		out.Mutable = out.Mutable || e.Capabilities.Mutable
		out.Random = out.Random || e.Capabilities.Random
		out.Versioned = out.Versioned || e.Capabilities.Versioned
		out.PartialRows, out.DeleteKey = e.Capabilities.PartialRows, e.Capabilities.DeleteKey
		out.EndsItself, out.LagInBytes = e.Capabilities.EndsItself, e.Capabilities.LagInBytes // of the last one
		if e.Capabilities.Locality != route.Shared {
			out.Locality = e.Capabilities.Locality
		}

		out.Condition = cmp.Or(e.Capabilities.Condition, out.Condition)
	}

	return out
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:        "sequence",
			NewConfig:   func() any { return new(Config) },
			StoreIsPath: true,
			Inputs:      []route.Example{{YAML: `sequence: {endpoints: [{file: {path: /in/old.jsonl}}, {kafka: {url: "b:9092", topic: new}}]}`}},
			Source:      func(config any) route.SourceCapabilities { return config.(*Config).capabilities() },
		},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			s := &source{config: config.(*Config), spec: site.Spec, node: site.Env.Node}
			for _, e := range s.config.Endpoints {
				input, err := site.NewSource(e.Endpoint)
				if err != nil {
					return nil, errors.Join(err, s.Close())
				}

				s.inputs = append(s.inputs, input)
			}

			return s, nil
		},
	}
}

type source struct {
	config *Config
	spec   *route.Spec
	node   string
	inputs []connectors.Source // of config.Endpoints
}

// Partitions implements connectors.Source. There is one, on the node that has the local files.
func (s *source) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	out := connectors.Partition{ID: "sequence", PartSource: "sequence"}
	for i, e := range s.config.Endpoints {
		if e.Capabilities.Locality == route.Shared {
			continue
		}

		partition, err := s.partitionOf(ctx, i)
		if err != nil {
			return nil, err
		}

		if partition.Node != "" {
			out.ID, out.Node = partition.Node+"/sequence", partition.Node
		}
	}

	return []connectors.Partition{out}, nil
}

// partitionOf returns the only partition of an input.
func (s *source) partitionOf(ctx context.Context, phase int) (connectors.Partition, error) {
	partitions, err := s.inputs[phase].Partitions(ctx)
	if err != nil {
		return connectors.Partition{}, s.describe(phase, err)
	}

	if len(partitions) != 1 {
		return connectors.Partition{}, connectors.Permanent(s.describe(phase, fmt.Errorf("it has %d partitions", len(partitions))),
			"a sequence needs inputs with one partition, such as a single file")
	}

	return partitions[0], nil
}

func (s *source) describe(phase int, err error) error {
	return fmt.Errorf("sequence: endpoint %d, %s: %w", phase+1, s.config.Endpoints[phase].Type, err)
}

// Identify implements connectors.Source. The identity has the types of the inputs, since a position
// in one of them means nothing in another list.
func (s *source) Identify(_ context.Context, _ connectors.Partition, recorded string) (string, error) {
	types := lists.Map(s.config.Endpoints, func(e route.InputEndpoint) string { return e.Type })
	identity := strings.Join(types, ",")
	if recorded != "" && recorded != identity {
		return "", fmt.Errorf("sequence: the position belongs to the endpoints %s, and the route has %s: %w", recorded, identity, checkpoint.ErrForeign)
	}

	return identity, nil
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error {
	for i, input := range s.inputs {
		if c, ok := connectors.As[connectors.Connector](input); ok {
			if err := c.Connect(ctx); err != nil {
				return s.describe(i, err)
			}
		}
	}

	return nil
}

// Check implements connectors.Source.
func (s *source) Check(ctx context.Context) error {
	for i, input := range s.inputs {
		if err := input.Check(ctx); err != nil {
			return s.describe(i, err)
		}
	}

	return nil
}

// Warnings implements connectors.Warner.
func (s *source) Warnings(ctx context.Context) (all []string, err error) {
	for i, input := range s.inputs {
		if warner, ok := connectors.As[connectors.Warner](input); ok {
			warnings, err := warner.Warnings(ctx)
			if err != nil {
				return nil, s.describe(i, err)
			}

			all = append(all, warnings...)
		}
	}

	return all, nil
}

// Close implements connectors.Source.
func (s *source) Close() error {
	return errors.Join(lists.Map(s.inputs, connectors.Source.Close)...)
}

// position is a position in one of the inputs.
type position struct {
	phase  int
	source string // the identity of the input
	inner  message.Position
}

// encode puts the phase in front of the sort key. "!" is lower than all digits, so the start of a
// phase comes before its records.
func (p position) encode() message.Position {
	token := binary.AppendUvarint(make([]byte, 0, len(p.source)+len(p.inner.Token)+2), uint64(len(p.source)))
	token = append(append(token, p.source...), p.inner.Token...)
	return message.Position{Sort: fmt.Sprintf("%03d!%s", p.phase, p.inner.Sort), Token: token}
}

func decodePosition(encoded message.Position) (p position, err error) {
	if encoded.IsZero() {
		return p, nil
	}

	number, key, ok := strings.Cut(encoded.Sort, "!")
	size, n := binary.Uvarint(encoded.Token)
	if _, err := fmt.Sscanf(number, "%03d", &p.phase); !ok || err != nil || n <= 0 || size > uint64(len(encoded.Token)-n) {
		return p, remedy.Advice(remedy.PositionUnusable).Attach(connectors.Permanent(fmt.Errorf("sequence: invalid position %q", encoded.Sort), ""))
	}

	rest := encoded.Token[n:]
	p.source, p.inner = string(rest[:size]), message.Position{Sort: key, Token: rest[size:]}
	return p, nil
}
