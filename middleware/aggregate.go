package middleware

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/route"
)

func aggregateType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "aggregate",
			NewConfig: func() any { return new(AggregateConfig) },
			Capabilities: func(config any) route.MiddlewareCapabilities {
				c := config.(*AggregateConfig)
				place := state.Memory
				if c.Store != "" {
					place, _ = state.Parse(c.Store)
				}

				capabilities := route.MiddlewareCapabilities{Shape: route.ShapeMap, ReadsFields: true, Serial: true, Stateful: place == state.Memory, Local: place == state.Local}
				if c.OnError == aggregateDrop {
					capabilities.Shape = route.ShapeDrop
				}

				return capabilities
			},
			Input: true, Output: true,
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			c := config.(*AggregateConfig)
			if site.Spec.WritesCSV() {
				c = c.compileForRows()
			}

			url := c.Store
			if url == "" {
				most := cmp.Or(c.MaxKeys, math.MaxInt32)
				url = "memory://?max_keys=" + strconv.Itoa(most)
			}

			return &aggregateStage{config: c, site: site, store: newStore(url, "mqb_aggregate_", site)}, nil
		},
	}
}

// The values of on_error.
const (
	aggregateDrop = "drop"
	aggregateSkip = "skip"
)

// AggregateConfig configures aggregate. Its top-level keys form one entry, which works like those in the list.
type AggregateConfig struct {
	AggregateEntry
	Entries     []AggregateEntry `yaml:"entries" doc:"A list of {key, fields, expression, into, output, emit}, for several aggregates."`
	Store       string           `yaml:"store" names:"url" doc:"Where the states are kept: postgres://…/database[/table], mysql://…, mongodb://…, sqlite:///file.db or sled:///directory."`
	Consistency string           `yaml:"consistency" default:"shared" enum:"shared|single_writer" doc:"single_writer allows states in memory, without a store. With a store, any number of nodes can change it."`
	MaxKeys     int              `yaml:"max_keys" default:"1000000" min:"0" doc:"Maximum number of states in memory. The oldest are forgotten first. 0 means no limit."`
	Time        string           `yaml:"time" doc:"The field with the time of a message, in seconds, in milliseconds or as in 2026-01-31T12:00:00Z. The default is the clock of the node."`
	OnError     string           `yaml:"on_error" default:"drop" enum:"drop|fail|skip" doc:"If a message can't be counted. drop: skip the message, or send it to the dlq. fail: the route's on_error applies. skip: keep the message without the result."`
	ReadOnly    bool             `yaml:"read_only" default:"false" doc:"Use the states of the store without changing them."`

	entries []*AggregateEntry
	time    *route.Template
}

// AggregateEntry is one aggregate.
type AggregateEntry struct {
	Key        string            `yaml:"key" doc:"A template that selects the state, for example ${payload:sensor_id}."`
	Fields     map[string]string `yaml:"fields" doc:"What to compute, see above."`
	Expression string            `yaml:"expression" doc:"An expression that returns the new state, instead of fields. state is the old one, or null."`
	Into       string            `yaml:"into" doc:"The field for the result."`
	Output     string            `yaml:"output" doc:"An expression for the result. The default is the state itself."`
	Emit       string            `yaml:"emit" default:"updated" enum:"updated|previous" doc:"updated: the result includes this message. previous: it doesn't."`

	key                *route.Template
	path               payloadPath
	fields             []aggregateField
	expression, output *route.Expression
	inRows             bool // see compileForRows
}

// Summary implements route.Summarizer.
func (*AggregateConfig) Summary() string {
	return "Keeps a state for each key, such as a sum or a moving average, and writes it into each message:\n\n" +
		"```yaml\nmiddlewares:\n  - aggregate:\n      store: postgres://db/telemetry\n      key: \"${payload:sensor_id}\"\n      into: sensor\n      fields: {readings: count, highest: max(value), average: \"ema(value, 5m)\"}\n```\n\n" +
		"| | |\n|---|---|\n" +
		"| `count` | Number of messages |\n" +
		"| `sum(f)`, `min(f)`, `max(f)`, `last(f)`, `mean(f)` | Of the field `f` |\n" +
		"| `variance(f)`, `stddev(f)` | Of a sample; `null` for the first message |\n" +
		"| `ema(f, 0.01)`, `ema(f, 5m)` | Moving average. A new value has a weight of 0.01, or a value's weight halves every 5 minutes |\n" +
		"| `ema_variance`, `ema_stddev` | The same for the variance and the standard deviation |\n" +
		"| `decayed_count(5m)`, `decayed_sum(f, 5m)` | A message's weight halves every 5 minutes |\n\n" +
		"For anything else, use an `expression`, for example `{sum: (state.sum ?? 0) + value}`.\n\n" +
		"A message that is read again after a crash isn't counted twice, unless it comes from a queue. It may then show a newer state. " +
		"A message that is older than the newest one has the metadata `mqb.aggregate.late`, and counts with the weight that it would have by then. " +
		"The states never expire. If you change `fields`, new ones start from the next message."
}

// Validate checks the configuration.
func (c *AggregateConfig) Validate(route.Side) (errs []error) {
	if c.Key != "" || c.Into != "" || c.Expression != "" || c.Fields != nil {
		c.entries = append(c.entries, &c.AggregateEntry)
	}

	for i := range c.Entries {
		c.entries = append(c.entries, &c.Entries[i])
	}

	fail := func(field, msg, hint string) {
		errs = append(errs, &route.ConfigError{Field: field, Msg: msg, Hint: hint})
	}
	switch {
	case len(c.entries) == 0:
		fail("key", "is required", "key: \"${payload:sensor_id}\"")
	case c.Store == "" && c.ReadOnly:
		fail("store", "is required with read_only", state.Schemes)
	case c.Store == "" && c.Consistency != "single_writer":
		fail("store", "is required", "or set consistency: single_writer, to keep the states in memory until the process ends")
	case c.Store != "":
		if _, err := state.Parse(c.Store); err != nil {
			fail("store", err.Error(), "")
		}
	}

	for _, entry := range c.entries {
		if err := entry.compile(); err != nil {
			errs = append(errs, err)
		}
	}

	if c.Time != "" {
		var err error
		if c.time, err = route.CompilePath(c.Time); err != nil {
			fail("time", err.Error(), "")
		}
	}

	return errs
}

func (e *AggregateEntry) compile() (err error) {
	fail := func(field, msg, hint string) error { return &route.ConfigError{Field: field, Msg: msg, Hint: hint} }
	switch {
	case e.Key == "":
		return fail("key", "is required", "key: \"${payload:sensor_id}\"")
	case e.Into == "" || e.Into == "$":
		return fail("into", "is required", "the field for the result")
	case (e.Expression == "") == (len(e.Fields) == 0):
		return fail("fields", "needs either fields or an expression", "fields: {n: count}")
	case e.Output != "" && e.Expression == "":
		return fail("output", "needs an expression", "")
	}

	if e.key, err = route.CompileTemplate(e.Key); err != nil {
		return fail("key", err.Error(), "")
	}

	if e.path, err = parsePayloadPath(e.Into); err != nil {
		return fail("into", err.Error(), "")
	}

	for _, name := range slices.Sorted(maps.Keys(e.Fields)) {
		field, err := parseAggregateField(name, e.Fields[name])
		if err != nil {
			return fail("fields."+name, err.Error(), "count, sum(f), min(f), max(f), last(f), mean(f), ema(f, 5m) and others")
		}

		e.fields = append(e.fields, field)
	}

	if e.Expression != "" {
		if e.expression, err = route.CompileExpression(e.Expression); err != nil {
			return fail("expression", err.Error(), "")
		}
	}

	if e.Output != "" {
		if e.output, err = route.CompileExpression(e.Output); err != nil {
			return fail("output", err.Error(), "")
		}
	}

	return nil
}

type aggregateStage struct {
	config *AggregateConfig
	site   connectors.Site
	store  *connectors.Shared[state.Store]
}

// Close implements connectors.Stage.
func (s *aggregateStage) Close() error { return s.store.Close() }

// Open implements connectors.Stage.
func (s *aggregateStage) Open(ctx context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("aggregate: %w", err)
	}

	return &aggregate{config: s.config, onError: s.site.OnError, store: store, partition: string(claim.Identity()),
		drafts: make([]aggregateState, len(s.config.entries))}, nil
}

// aggregate folds messages into the states of their keys.
type aggregate struct {
	config    *AggregateConfig
	onError   route.OnError // of the route
	store     state.Store
	partition string
	drafts    []aggregateState // of each entry, until the message is accepted
	scratch   []byte
	input     []byte // of an expression
	spare     []byte
	texts     [2][]byte
}

// aggregateState is the state of a key, as it is stored.
type aggregateState struct {
	// Value is the result of an expression.
	Value json.RawMessage `json:"value,omitempty"`
	// Fields are the accumulators of each field.
	Fields map[string]accumulator `json:"fields,omitempty"`
	// Time is the newest time of a message, in milliseconds.
	Time float64 `json:"time,omitempty"`
	// Read is the sort key of the position up to which messages are counted, for each
	// partition. Those that are read again are not counted again.
	Read map[string]string `json:"read,omitempty"`

	version int64
	changed bool
	counted string // Read of this partition, as loaded
}

// maxReaders bounds Read. A key usually has one partition.
const maxReaders = 64

// folded is the result of an entry for one message.
type folded struct {
	result []byte
	late   bool
	err    error
}

// Process implements connectors.Middleware.
func (m *aggregate) Process(ctx context.Context, b *message.Batch) error {
	if b.Len() == 0 {
		return nil
	}

	for pause := 5 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		results, states, err := m.foldAll(ctx, b)
		if err != nil {
			return err
		}

		if err = m.saveChanged(ctx, states); err == nil {
			return m.writeResults(b, results)
		}

		if !errors.Is(err, state.ErrConflict) {
			return fmt.Errorf("aggregate: %w", err)
		}

		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// foldAll loads the states of all keys and folds the messages into them, in order.
func (m *aggregate) foldAll(ctx context.Context, b *message.Batch) (results [][]folded, states map[string]*aggregateState, err error) {
	results, keys := make([][]folded, b.Len()), make([][]string, b.Len())
	states = map[string]*aggregateState{}
	for i := range b.Len() {
		results[i], keys[i] = make([]folded, len(m.config.entries)), make([]string, len(m.config.entries))
		for k, entry := range m.config.entries {
			var ok bool
			if m.scratch, ok = entry.key.Append(m.scratch[:0], b, i, route.RenderOptions{}); !ok || len(m.scratch) == 0 {
				results[i][k].err = fmt.Errorf("a field of the key %s is missing or empty", entry.Key)
				continue
			}

			keys[i][k] = state.Key(entry.path.String(), string(m.scratch))
			states[keys[i][k]] = nil
		}
	}

	loaded, err := m.store.Load(ctx, slices.Collect(maps.Keys(states)))
	if err != nil {
		return nil, nil, fmt.Errorf("aggregate: %w", err)
	}

	for key := range states {
		if states[key], err = m.decodeState(loaded[key]); err != nil {
			return nil, nil, fmt.Errorf("aggregate: the state of %s is damaged: %w", key, err)
		}
	}

	for i := range b.Len() {
		accepted := m.foldMessage(b, i, keys[i], states, results[i])
		if !accepted && m.config.OnError == "fail" && m.onError == route.OnErrorStop {
			break // the messages after it are read again
		}
	}

	return results, states, nil
}

// foldMessage computes all entries for message i. A refused message changes no state.
func (m *aggregate) foldMessage(b *message.Batch, i int, keys []string, states map[string]*aggregateState, results []folded) (accepted bool) {
	end := recordEnd(b, i)
	for k, entry := range m.config.entries {
		if s := states[keys[k]]; s != nil {
			m.drafts[k].copyValues(s)
			results[k] = m.fold(b, i, entry, &m.drafts[k], s.hasCounted(end))
		}

		if results[k].err != nil && m.config.OnError != aggregateSkip {
			return false
		}
	}

	for k, key := range keys {
		if s := states[key]; results[k].err == nil && !m.config.ReadOnly && !s.hasCounted(end) {
			s.copyValues(&m.drafts[k])
			s.markCounted(m.partition, end)
		}
	}

	return true
}

func (m *aggregate) decodeState(value state.Value) (*aggregateState, error) {
	s := &aggregateState{version: value.Version}
	if value.Data != nil {
		if err := json.Unmarshal(value.Data, s); err != nil {
			return nil, err
		}
	}

	s.counted = s.Read[m.partition]
	return s, nil
}

// fold computes the result of an entry, and changes the draft of its state.
func (m *aggregate) fold(b *message.Batch, i int, entry *AggregateEntry, s *aggregateState, wasCounted bool) (f folded) {
	at, timed, err := m.timeOf(b, i)
	if err != nil {
		return folded{err: err}
	}

	// The payload must have room for the result.
	if m.input, err = entry.path.put(m.input[:0], b.Payload(i), answerNull.text); err != nil {
		return folded{err: err}
	}

	overwrite, _ := b.Meta(i, "mqb.aggregate.overwrite")

	if entry.expression != nil {
		f.result, f.err = m.foldExpression(b, i, entry, s, wasCounted)
	} else {
		f.late = timed && at < s.Time && string(overwrite) != "true"
		f.result, f.err = s.foldFields(b, i, entry, at, string(overwrite) == "true", wasCounted)
	}

	return f
}

// hasCounted reports whether an earlier run has counted the record with this end.
func (s *aggregateState) hasCounted(end string) bool { return end != "" && end <= s.counted }

func (s *aggregateState) markCounted(partition, end string) {
	s.changed = true
	if end == "" {
		return
	}

	if s.Read == nil || len(s.Read) >= maxReaders && s.Read[partition] == "" {
		s.Read = map[string]string{}
	}

	s.Read[partition] = end
}

// timeOf returns the time of a message in milliseconds. timed is false for the clock.
func (m *aggregate) timeOf(b *message.Batch, i int) (at float64, timed bool, err error) {
	if m.config.time == nil {
		return float64(time.Now().UnixMilli()), false, nil
	}

	value, ok := m.config.time.Value(b, i, "")
	if number, isNumber := numberOf(value); ok && isNumber && isFinite(number*1000) {
		if number < 1e11 {
			number *= 1000
		}

		return number, true, nil
	}

	for _, layout := range []string{time.RFC3339Nano, "2006-01-02T15:04:05.999999999", "2006-01-02 15:04:05.999999999", time.DateOnly} {
		if t, err := time.Parse(layout, value.Str); ok && err == nil {
			return float64(t.UnixNano()) / 1e6, true, nil
		}
	}

	return 0, true, fmt.Errorf("%s is not a time", m.config.Time)
}

// foldExpression evaluates an expression over the payload, with the state as one more field.
func (m *aggregate) foldExpression(b *message.Batch, i int, entry *AggregateEntry, s *aggregateState, wasCounted bool) (result []byte, err error) {
	evaluate := func(expression *route.Expression, value []byte) ([]byte, error) {
		if value == nil {
			value = []byte("null")
		}

		if m.input, err = (payloadPath{"state"}).put(m.input[:0], b.Payload(i), value); err != nil {
			return nil, err
		}

		return expression.Append(nil, m.input, b, i)
	}
	before := s.Value
	if !wasCounted {
		if s.Value, err = evaluate(entry.expression, before); err != nil {
			return nil, err
		}
	}

	result = s.Value
	if entry.Emit == "previous" {
		result = before
	}

	if entry.output == nil || result == nil {
		return result, nil
	}

	return evaluate(entry.output, result)
}

func (m *aggregate) saveChanged(ctx context.Context, states map[string]*aggregateState) error {
	changed := map[string]state.Value{}
	for key, s := range states {
		if !s.changed {
			continue
		}

		data, err := json.Marshal(s)
		if err != nil {
			return fmt.Errorf("the state of %s: %w", key, err)
		}

		changed[key] = state.Value{Data: data, Version: s.version}
	}

	return m.store.Save(ctx, changed, 0)
}

// writeResults puts the results into the payloads, and applies on_error.
func (m *aggregate) writeResults(b *message.Batch, results [][]folded) error {
	var bad connectors.RowsError
	late, skipped := make([]string, b.Len()), make([]string, b.Len())
	m.spare = b.Rewrite(m.spare, func(dst []byte, i int) []byte {
		text := b.Payload(i)
		var notes [2][]string
		for k, entry := range m.config.entries {
			f := results[i][k]
			if f.result == nil {
				f.result = []byte("null")
			} else if entry.inRows && entry.expression != nil {
				f.result = jsontext.RespellNumbers(slices.Clip(f.result), 0, appendCalculated)
			}

			var out []byte
			if f.err == nil {
				out, f.err = entry.path.put(m.texts[k%2][:0], text, f.result)
			}

			if f.err != nil && m.config.OnError != aggregateSkip {
				bad.Add(i, fmt.Errorf("aggregate: %w", f.err))
				return append(dst, b.Payload(i)...)
			}

			if f.err != nil {
				notes[1] = append(notes[1], entry.path.String())
				continue
			}

			if f.late {
				notes[0] = append(notes[0], entry.path.String())
			}

			m.texts[k%2], text = out, out
		}

		late[i], skipped[i] = strings.Join(notes[0], ","), strings.Join(notes[1], ",")
		return append(dst, text...)
	})
	for i := range b.Len() {
		if late[i] != "" {
			b.PutMeta(i, "mqb.aggregate.late", []byte(late[i]))
		}

		if skipped[i] != "" {
			b.PutMeta(i, "mqb.aggregate.skipped", []byte(skipped[i]))
		}
	}

	if cap(m.spare) > maxSpareBytes {
		m.spare = nil
	}

	switch {
	case bad.Rows == nil:
		return nil
	case m.config.OnError == aggregateDrop && m.onError != route.OnErrorDLQ:
		dropRefused(b, bad.Rows)
		return nil
	}

	return &bad
}

// Close implements connectors.Middleware. The stage closes the store.
func (*aggregate) Close() error { return nil }
