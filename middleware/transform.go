package middleware

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/middleware/internal/schema"
	"github.com/mqbridge/mqb/route"
)

func transformType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "transform",
			NewConfig: func() any { return new(TransformConfig) },
			Capabilities: func(config any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, ReadsFields: true, OnDLQ: true, ReplaySame: true, Varies: config.(*TransformConfig).varies(), Pure: true}
			},
			Input: true, Output: true,
		},
		NeedsPayload: func(config any) bool { return config.(*TransformConfig).needsPayload() },
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			c := config.(*TransformConfig)
			compiled, err := c.compileSchema(site.Spec.Access)
			if err != nil {
				return nil, err
			}

			if site.Spec.WritesCSV() {
				if c, err = c.compileForRows(compiled != nil); err != nil {
					return nil, err
				}
			}

			stop := site.OnError == route.OnErrorStop
			bodiless := jsonfield.Bodiless(site.HasCallers() && c.expression != nil && !c.expression.UsesPayload())

			return transformStage{config: c, bodiless: bodiless, schema: compiled, stop: stop, path: site.Spec.ChangePathAt(config, nil)}, nil
		},
	}
}

// The values of on_error.
const (
	transformReject      = "reject"
	transformPassThrough = "pass_through"
)

// transformError is the metadata key of the error of a message that passed unchanged.
const transformError = "mqb.transform_error"

// TransformConfig configures transform.
type TransformConfig struct {
	Mapping    route.Ordered  `yaml:"mapping" template:"true" doc:"The fields of the new payload, see above."`
	Expression string         `yaml:"expression" template:"literal" doc:"An expression that returns the new payload, for example {id: number(id), tier: attributes.tier ?? \"none\"}."`
	Schema     map[string]any `yaml:"schema" template:"literal" doc:"A JSON schema that the payload must match. It can only reference itself."`
	SchemaFile string         `yaml:"schema_file" names:"file" doc:"A JSON or YAML file with the schema. Each node reads it when the route starts."`
	Coerce     bool           `yaml:"coerce" default:"true" doc:"Convert values to the types of the schema if no information is lost, for example \"12\" to 12."`
	Defaults   bool           `yaml:"apply_defaults" default:"true" doc:"Add the defaults of the schema for missing fields, and for null if the schema does not allow it."`
	EmptyNull  bool           `yaml:"coerce_empty_as_null" default:"false" doc:"Treat empty strings in fields of the schema as null."`
	OnError    string         `yaml:"on_error" default:"reject" enum:"reject|pass_through" doc:"If a message cannot be transformed. reject: the route's on_error applies. pass_through: keep the original payload, and put the error into the metadata mqb.transform_error."`

	mapping      *mapping
	expression   *route.Expression
	appendNumber func(dst, number []byte) []byte // see compileForRows
}

// varies reports whether the result may depend on more than the message and the route.
func (c *TransformConfig) varies() bool {
	return c.expression != nil && c.expression.Varies() || c.mapping != nil && c.mapping.varies || c.SchemaFile != ""
}

// needsPayload reports whether a message without a payload would be a bad record.
func (c *TransformConfig) needsPayload() bool {
	return c.OnError != transformPassThrough && (c.mapping == nil || c.mapping.payload)
}

// Summary implements route.Summarizer.
func (*TransformConfig) Summary() string {
	return "Creates a new payload from a JSON payload. There are three optional steps: `mapping`, then `expression`, then `schema`. Numbers keep all their digits. If a step fails, the error names the field and never shows its value.\n\n" +
		"`mapping` sets each field of the new payload to one of these:\n\n" +
		"| | |\n|---|---|\n| The path of a field | `city: customer.city` or `qty: $.items[0].qty` |\n| A path with a default | `city: {path: customer.city, default: none}` or `{path: customer.city, required: true}` |\n| A template | `key: \"${payload:id}-${metadata:kind}\"` |\n| A constant | `version: 2` or `source: {default: shop}` |\n| An object or a list | `address: {city: customer.city}` or `address.city: customer.city` |\n\n" +
		"Missing fields are left out. The result of the [expression](expressions.md) becomes the payload. If the route writes csv, the columns are in the order of mq-bridge: those of `mapping` are sorted, and those of `{…}` are reversed. Set `csv.columns` to choose the order.\n\n" +
		"`schema` checks the payload and converts values to the types of the schema. It supports all of JSON schema, and `nullable: true`. The fastest schemas describe one object with only `type`, `contentMediaType` and `default` for its fields, and `required` and `additionalProperties: true|false` for the object. Other schemas take about ten times as long."
}

// Validate checks the configuration.
func (c *TransformConfig) Validate(route.Side) (errs []error) {
	fail := func(field string, err error) {
		if err == nil {
			return
		}

		if _, placed := errors.AsType[*route.ConfigError](err); !placed {
			err = &route.ConfigError{Field: field, Msg: err.Error()}
		}

		errs = append(errs, err)
	}
	if len(c.Schema) > 0 && c.SchemaFile != "" {
		fail("schema_file", fmt.Errorf("cannot be combined with schema: remove one of them"))
	}

	var err error
	if len(c.Mapping) > 0 {
		c.mapping, err = compileMapping(c.Mapping)
		fail("mapping", err)
	}

	if c.Expression != "" {
		c.expression, err = route.CompileExpression(c.Expression)
		fail("expression", err)
	}

	// schema_file may exist only on the nodes. They read it when the route starts.
	if len(c.Schema) > 0 {
		_, err = c.compileSchema(nil)
		fail("schema", err)
	}

	return errs
}

// compileSchema returns nil if there is no schema.
func (c *TransformConfig) compileSchema(rules *access.Rules) (*schema.Schema, error) {
	switch {
	case len(c.Schema) > 0:
		text, err := json.Marshal(c.Schema)
		if err != nil {
			return nil, err
		}

		return c.parseSchema(text)
	case c.SchemaFile != "":
		text, err := readSchema(rules, c.SchemaFile)
		if err != nil {
			return nil, fmt.Errorf("schema_file: %w", err)
		}

		s, err := c.parseSchema(text)
		if err != nil {
			return nil, fmt.Errorf("schema_file: %s: %w", c.SchemaFile, err)
		}

		return s, nil
	}

	return nil, nil
}

// CheckFiles implements route.FileChecker.
func (c *TransformConfig) CheckFiles() error {
	if c.SchemaFile == "" {
		return nil
	}

	_, err := c.compileSchema(nil)
	return err
}

// readSchema reads a file of JSON or YAML, as JSON.
func readSchema(rules *access.Rules, path string) ([]byte, error) {
	text, err := rules.ReadFile(path)
	if err != nil || jsontext.Valid(text) {
		return text, err
	}

	value, err := route.ReadYAML(path, text)
	if err != nil {
		return nil, err
	}

	return json.Marshal(value)
}

func (c *TransformConfig) parseSchema(text []byte) (*schema.Schema, error) {
	return schema.Compile(text, schema.Options{Coerce: c.Coerce, Defaults: c.Defaults, EmptyAsNull: c.EmptyNull})
}

type transform struct {
	growth.Meter
	mapping      *mappingState // nil without one
	expression   *route.Expression
	schema       *schema.Converter               // nil without one
	appendNumber func(dst, number []byte) []byte // nil keeps numbers as they are
	bodiless     jsonfield.Bodiless
	passThrough  bool
	stop         bool // the route stops at a bad record; see filter

	spare        []byte // the second arena, see message.Batch.Rewrite
	mapped, made []byte // results of mapping and expression

	mappedColumns, madeColumns columnTracer

	path     *route.ChangePath // nil unless an output applies changes by key
	partial  *route.Expression // see transformPartial
	compiled *schema.Schema    // of schema
	inputs   *changes.InputCheck
}

func newTransform(c *TransformConfig, compiled *schema.Schema, stop bool) *transform {
	t := &transform{expression: c.expression, appendNumber: c.appendNumber, passThrough: c.OnError == transformPassThrough, stop: stop}
	if c.mapping != nil {
		t.mapping, t.mappedColumns.lineage = newMappingState(c.mapping), c.mapping.lineage()
	}

	if c.expression != nil {
		t.madeColumns.lineage = c.expression.Lineage()
	}

	if compiled != nil {
		t.compiled, t.schema = compiled, compiled.NewConverter()
	}

	return t
}

// Process transforms each record. If that fails, the record keeps its original payload
// for the dlq. Other records are not affected.
func (t *transform) Process(_ context.Context, b *message.Batch) error {
	if t.mapping == nil && t.expression == nil && t.schema == nil {
		return nil
	}

	var bad, passed *connectors.RowsError
	hasRows := b.HasRows()
	t.spare = b.RewriteDescribed(t.spare, func(dst []byte, i int) []byte {
		mark := len(dst)
		if (bad == nil || !t.stop) && !t.Postpones(b, i, len(dst)) {
			out, err := t.transformChange(dst, b, i)
			if err == nil {
				if hasRows {
					t.traceColumns(b, i, out[mark:])
				}

				if t.appendNumber != nil {
					return jsontext.RespellNumbers(out, mark, t.appendNumber)
				}

				return oneLine(out, mark)
			}

			dst = out[:mark]
			failed := &bad
			if t.passThrough {
				failed = &passed
			}

			if *failed == nil {
				*failed = &connectors.RowsError{}
			}

			(*failed).Add(i, fmt.Errorf("transform: %w", err))
		}

		return append(dst, b.Payload(i)...)
	})
	growth.Trim(&t.spare)

	if passed != nil {
		for _, row := range passed.Rows {
			b.PutMeta(row.Index, transformError, []byte(row.Err.Error()))
		}
	}

	if bad != nil {
		return bad
	}

	return nil
}

// oneLine removes line ends from the JSON in dst[mark:], where they are only white
// space. A record must stay on one line in a file of lines.
func oneLine(dst []byte, mark int) []byte {
	if bytes.IndexByte(dst[mark:], '\n') < 0 {
		return dst
	}

	out := dst[:mark]
	for _, c := range dst[mark:] {
		if c != '\n' && c != '\r' {
			out = append(out, c)
		}
	}

	return out
}

const maxSpareBytes = growth.MaxSpareBytes

// transformRecord appends the new payload of message i to dst. After an error, out
// still has the old content of dst.
func (t *transform) transformRecord(dst []byte, b *message.Batch, i int) (out []byte, err error) {
	src := t.bodiless.Payload(b, i)
	switch {
	case t.mapping != nil && t.expression == nil && t.schema == nil:
		return t.mapping.appendPayload(dst, b, i)
	case t.mapping != nil:
		if t.mapped, err = t.mapping.appendPayload(t.mapped[:0], b, i); err != nil {
			return dst, err
		}

		src = t.mapped
	case t.expression != nil:
		// Expressions copy fields from the payload without a check, so check it first. As in
		// mq-bridge, they need an object even if they read only metadata.
		if _, p := jsontext.Check(src); p != jsontext.OK || src[jsontext.SkipSpace(src, 0)] != '{' {
			return dst, jsonfield.NotAnObject(src)
		}
	}

	if t.expression != nil {
		if t.schema == nil {
			return t.expression.Append(dst, src, b, i)
		}

		if t.made, err = t.expression.Append(t.made[:0], src, b, i); err != nil {
			return dst, err
		}

		src = t.made
	}

	return t.schema.Append(dst, src)
}

func (*transform) Close() error { return nil }
