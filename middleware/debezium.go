package middleware

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/debezium"
	"github.com/mqbridge/mqb/route"
)

func debeziumType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "debezium",
			NewConfig: func() any { return new(DebeziumConfig) },
			Capabilities: func(config any) route.MiddlewareCapabilities {
				c := config.(*DebeziumConfig)
				if c.side == route.Output { // an event has the time at which it was made
					return route.MiddlewareCapabilities{Shape: route.ShapeSplit, Drops: !c.Truncates, Edits: true, Varies: true, ReplaySame: true, ReadsFields: true, Pure: true}
				}

				// The decoder isn't pure: the last update of a table decides how its later rows are described.
				return route.MiddlewareCapabilities{Shape: route.ShapeDrop, Drops: true, Edits: true, ReplaySame: true, ReadsFields: true, MakesChanges: true}
			},
			Input: true, Output: true,
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			return debeziumStage{config: config.(*DebeziumConfig), spec: site.Spec, stop: site.OnError == route.OnErrorStop}, nil
		},
	}
}

// DebeziumConfig configures debezium.
type DebeziumConfig struct {
	Schemas     bool              `yaml:"schemas" default:"true" doc:"Events contain their schema, as with schemas.enable in Kafka Connect. With false, an input also takes events without one, and passes their values on as they are, except those in column_types."`
	ColumnTypes map[string]string `yaml:"column_types" doc:"Inputs, with schemas: false. The types that the schema would name, by column or table.column, for example {born: Date, orders.total: Decimal(2), photo: bytes}."`
	Placeholder string            `yaml:"placeholder" default:"__debezium_unavailable_value" doc:"The text for a large value that an update has left unchanged, as in unavailable.value.placeholder."`

	Name            string `yaml:"name" doc:"Outputs: source.name, and the start of the names of schemas, as in topic.prefix. The default is the name of the route."`
	Database        string `yaml:"database" doc:"Outputs: source.db. Rows of MySQL have their own."`
	Tombstones      bool   `yaml:"tombstones" default:"true" doc:"Outputs: follow each delete with an empty message, which is a tombstone in Kafka."`
	Truncates       bool   `yaml:"truncates" default:"true" doc:"Outputs: send truncates. Debezium skips them by default."`
	Decimals        string `yaml:"decimals" default:"precise" enum:"precise|string|double" doc:"Outputs: as in decimal.handling.mode."`
	Intervals       string `yaml:"intervals" default:"numeric" enum:"numeric|string" doc:"Outputs: as in interval.handling.mode."`
	UnsignedBigints string `yaml:"unsigned_bigints" default:"long" enum:"long|precise" doc:"Outputs: as in bigint.unsigned.handling.mode."`
	OnInexact       string `yaml:"on_inexact" default:"fail" enum:"fail|round" doc:"Outputs: what to do with a value that its type in Debezium would change, such as NaN in a Decimal. fail applies on_error to the record. round sends what Debezium sends."`
	OnFiltered      string `yaml:"on_filtered" default:"skip" enum:"skip|delete" doc:"Outputs: what becomes of a change that an earlier filter or switch refuses. delete sends a delete if its row may have matched before, so that consumers end with the matching rows. Without whole old rows, they then also see the keys of other rows."`

	side        route.Side
	columnTypes map[string]debezium.ColumnType
}

// Summary implements route.Summarizer.
func (*DebeziumConfig) Summary() string {
	return "Reads Debezium's JSON change events on an input, and writes them on an output. An event that is read becomes a row with its types and its operation, which an output with a `key` applies. " +
		"It has the metadata `debezium.operation`, `debezium.schema` and `debezium.table`. Tombstones, heartbeats, schema changes and transaction markers are skipped. See [Debezium](../../guides/debezium.md).\n\n" +
		"On an output, a changed key becomes a delete, a tombstone and a create. Debezium itself loses the length of a `varbit`, and sends null for an " +
		"unchanged `numeric` of thousands of digits unless the table has `REPLICA IDENTITY FULL`. With its `binary.handling.mode` `base64` or `hex`, set " +
		"`bytes` on the output. Events in Avro take no reader's schema."
}

// Validate checks the configuration.
func (c *DebeziumConfig) Validate(side route.Side) (errs []error) {
	c.side, c.columnTypes = side, map[string]debezium.ColumnType{}
	refuse := route.NewRefuser(&errs)
	refuse(c.Placeholder == "", "placeholder", "is empty", "remove it for Debezium's default")
	if side == route.Output {
		refuse(len(c.ColumnTypes) > 0, "column_types", "is only for inputs", "remove it")
		return errs
	}

	for _, key := range []struct {
		name      string
		isChanged bool
	}{
		{"name", c.Name != ""}, {"database", c.Database != ""}, {"tombstones", !c.Tombstones}, {"truncates", !c.Truncates},
		{"decimals", c.Decimals != "precise"}, {"intervals", c.Intervals != "numeric"}, {"unsigned_bigints", c.UnsignedBigints != "long"}, {"on_inexact", c.OnInexact != "fail"},
		{"on_filtered", c.OnFiltered == "delete"},
	} {
		refuse(key.isChanged, key.name, "is only for outputs", "remove it")
	}

	refuse(c.Schemas && len(c.ColumnTypes) > 0, "column_types", "is only for events without a schema", "set schemas: false, or remove it")
	for _, name := range slices.Sorted(maps.Keys(c.ColumnTypes)) {
		var err error
		if c.columnTypes[name], err = debezium.ParseColumnType(c.ColumnTypes[name]); err != nil {
			refuse(true, "column_types", name+": "+err.Error(), "docs/guides/debezium.md lists the types")
		}
	}

	return errs
}

// SendsOldRows reports whether the step writes events, which have the old row in before.
func (c *DebeziumConfig) SendsOldRows() bool { return c.side == route.Output }

// ChangeTarget implements route.ChangeApplier. Events have the key of their table, so they need no other fields.
func (c *DebeziumConfig) ChangeTarget() *route.ChangeTarget {
	if c.side != route.Output {
		return nil
	}

	//advice:none it names the setting that mirrors a filter, and leaves no record out
	const setting = "on_filtered: delete in debezium"
	if c.OnFiltered == "delete" {
		return &route.ChangeTarget{Key: []route.KeyPart{}, OptedIn: setting}
	}

	return &route.ChangeTarget{Key: []route.KeyPart{}, OptIn: setting}
}

// Remarks warns that values stay encoded.
func (c *DebeziumConfig) Remarks(side route.Side) []string {
	if side == route.Output || c.Schemas || len(c.ColumnTypes) > 0 {
		return nil
	}

	return []string{"in events without a schema, dates and times stay numbers, and decimals and bytes stay base64 (name such columns in column_types)"}
}

type debeziumStage struct {
	config *DebeziumConfig
	spec   *route.Spec
	stop   bool // on_error: stop
}

// Open implements connectors.Stage.
func (s debeziumStage) Open(_ context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	c := s.config
	m := &debeziumConverter{stop: s.stop, out: message.NewBatch()}
	if c.side == route.Input {
		m.convert = debezium.NewDecoder(debezium.DecoderOptions{
			NeedsSchema: c.Schemas, ColumnTypes: c.columnTypes, Placeholder: c.Placeholder, KeepsLineBreaks: s.spec.MayKeepLineBreaks(),
		}).Decode
		return m, nil
	}

	options := debezium.EncoderOptions{
		Name: cmp.Or(c.Name, s.spec.Name), Database: c.Database, HasSchemas: c.Schemas, Placeholder: c.Placeholder, SkipsTruncates: !c.Truncates,
		Decimals: c.Decimals, StringIntervals: c.Intervals == "string", PreciseUnsigned: c.UnsignedBigints == "precise", Rounds: c.OnInexact == "round",
		Identity: claim.Identity(),
	}
	if c.Tombstones {
		options.TombstoneKey = message.TombstoneKey
	}

	m.convert = debezium.NewEncoder(options).Encode
	return m, nil
}

// Close implements connectors.Stage.
func (debeziumStage) Close() error { return nil }

// debeziumConverter is used by one worker.
type debeziumConverter struct {
	growth.Meter
	// convert appends what becomes of message i to out, which may be nothing.
	convert func(out, in *message.Batch, i int) error
	stop    bool
	out     *message.Batch
	// messageBytes is how large a message of the last batch became, on average.
	messageBytes int
}

// Process replaces each message. Bad ones stay as they are, for the dlq.
func (m *debeziumConverter) Process(_ context.Context, b *message.Batch) error {
	var bad []connectors.RowError
	m.out.Clear()

	// Events with schemas are so large that the input's pool doesn't keep their arena. Growing it in steps would copy them often.
	m.out.Arena = slices.Grow(m.out.Arena, min(b.Len()*m.messageBytes*17/16, maxSpareBytes))
	b.Keep(func(i int) bool {
		if m.out.Bytes() > maxBatchBytes {
			return true
		}

		// Messages after a stop are read again, so they must not count as filtered now (invariant 4).
		if bad != nil && m.stop || m.Postpones(b, i, m.out.Bytes()) {
			m.out.AppendFrom(b, i)
			return true
		}

		at := m.out.Len()
		if err := m.convert(m.out, b, i); err != nil {
			bad = append(bad, connectors.RowError{Index: at, Err: fmt.Errorf("debezium: %w", err)})
			m.out.AppendFrom(b, i)
		}

		return m.out.Len() > at
	})

	if m.out.Bytes() > maxBatchBytes {
		m.out = message.NewBatch()
		return connectors.Permanent(fmt.Errorf("debezium: the messages of a batch become more than %d MiB", maxBatchBytes>>20), "a smaller batch_size")
	}

	m.messageBytes = m.out.Bytes() / max(b.Len(), 1)
	b.Exchange(m.out)
	if m.out.Bytes() > maxSpareBytes {
		m.out = message.NewBatch()
	}

	if bad == nil {
		return nil
	}

	return &connectors.RowsError{Rows: bad}
}

// Close implements connectors.Middleware.
func (*debeziumConverter) Close() error { return nil }
