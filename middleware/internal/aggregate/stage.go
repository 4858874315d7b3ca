package aggregate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/timetext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/route"
)

var jsonNull = []byte("null")

type stage struct {
	config *Config
	site   connectors.Site
	stores Stores
	// turn holds a token while a partition of this node tries again after a conflict.
	turn     chan struct{}
	warnings warnings
}

// NewStage returns the stage of an aggregate, which closes the stores.
func NewStage(config *Config, stores Stores, site connectors.Site) connectors.Stage {
	return &stage{config: config, site: site, stores: stores, turn: make(chan struct{}, 1)}
}

// Close implements connectors.Stage.
func (s *stage) Close() error { return errors.Join(s.stores.States.Close(), s.stores.Results.Close()) }

// Open implements connectors.Stage.
func (s *stage) Open(ctx context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	store, err := s.stores.States.Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("aggregate: %w", err)
	}

	results, err := s.stores.Results.Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("aggregate: %w", err)
	}

	for _, entry := range s.config.Entries {
		entry.Expression.WarnTo(claim.Log)
		entry.Output.WarnTo(claim.Log)
	}

	m := &worker{config: s.config, stage: s, onError: s.site.OnError, store: store, partition: string(claim.Identity()), log: claim.Log,
		drafts: make([]keyState, len(s.config.Entries)), bodiless: s.config.Bodiless}
	if s.config.WatchesWriters {
		m.writer = claim.Route + "/" + claim.Partition.ID
	}

	if m.scopes, err = s.claimScopes(ctx, store); err != nil {
		return nil, fmt.Errorf("aggregate: %w", err)
	}

	m.journal = &journal{store: results, name: s.config.Entries[0].Path.String() + m.scopes[0].Suffix, partition: m.partition, epoch: claim.Epoch}
	if !s.site.Replays || s.config.ReadOnly {
		return m, nil
	}

	start, err := findRunStart(ctx, claim)
	if err == nil {
		err = m.journal.begin(ctx, start)
	}

	if err != nil {
		return nil, fmt.Errorf("aggregate: %w", err)
	}

	m.partition = m.journal.partition
	return replayingWorker{m}, nil
}

func findRunStart(ctx context.Context, claim connectors.Claim) (start runStart, err error) {
	record := claim.Record
	if claim.Leg != connectors.LegOut && claim.RecordOf != nil { // the record of a leg lacks the source
		record, err = claim.RecordOf(ctx, claim.Partition.ID)
	}

	return runStart{source: record.Source, position: max(record.Position.Sort, claim.Record.Position.Sort), wasReset: claim.Rewound}, err
}

// claimScopes returns the scope of each entry. With read_only, all are zero.
func (s *stage) claimScopes(ctx context.Context, store state.Store) (scopes []outputScope, err error) {
	scopes = make([]outputScope, len(s.config.Entries))
	for i, name := range s.config.StateNames {
		if scopes[i], err = claimScope(ctx, store, s.config.Entries[i].Path.String(), s.config.Scope, slices.Contains(s.config.Scope.Shared, name)); err != nil {
			return nil, err
		}
	}

	return scopes, nil
}

// replayingWorker is a worker whose records may be read again.
type replayingWorker struct{ *worker }

// Settle implements connectors.Settler.
func (m replayingWorker) Settle(ctx context.Context, position message.Position) error {
	if err := m.journal.settle(ctx, position.Sort); err != nil {
		return fmt.Errorf("aggregate: %w", err)
	}

	return nil
}

// worker folds messages into the states of their keys.
type worker struct {
	bodiless  jsonfield.Bodiless
	config    *Config
	stage     *stage
	journal   *journal
	scopes    []outputScope // of each entry
	onError   route.OnError // of the route
	store     state.Store
	partition string
	writer    string // see keyState.Writer
	log       *slog.Logger
	drafts    []keyState // of each entry, until the message is accepted
	scratch   []byte
	input     []byte // of an expression
	spare     []byte
	texts     [2][]byte
}

// keyState is the state of a key, as it is stored.
type keyState struct {
	// Value is the result of an expression.
	Value json.RawMessage `json:"value,omitempty"`
	// Fields are the accumulators of each field.
	Fields map[string]accumulator `json:"fields,omitempty"`
	// Time is the newest time of a message, in milliseconds.
	Time float64 `json:"time,omitempty"`
	// Read is the sort key of the position up to which messages are counted, for each
	// partition. Those that are read again are not counted again.
	Read map[string]string `json:"read,omitempty"`
	// Pages is the length of each partition's journal when the state was saved. Later pages have
	// results that didn't become part of it.
	Pages map[string]uint64 `json:"pages,omitempty"`
	// Pruned means that Read lacks partitions whose messages are all durable.
	Pruned bool `json:"pruned,omitempty"`
	// Writer is the partition that changed the state last, if the stage watches that. Unlike the names in
	// Read, it stays the same after a reset.
	Writer string `json:"writer,omitempty"`

	version int64
	changed bool
	counted string // Read of this partition, as loaded
}

// maxReaders is the size at which Read is pruned. A key usually has one partition.
const maxReaders = 64

// folded is the result of an entry for one message.
type folded struct {
	result []byte
	late   bool
	err    error
}

// Process implements connectors.Middleware.
func (m *worker) Process(ctx context.Context, b *message.Batch) error {
	if b.Len() == 0 {
		return nil
	}

	err := m.tryBatch(ctx, b)
	if !errors.Is(err, state.ErrConflict) {
		return err
	}

	// Without turns, each of many partitions with the same key would fail once for every other one.
	if err := wait.Send(ctx, m.stage.turn, struct{}{}); err != nil {
		return err
	}

	defer func() { <-m.stage.turn }()
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		if err := m.journal.catchUp(ctx); err != nil {
			return fmt.Errorf("aggregate: %w", err)
		}

		if err := m.tryBatch(ctx, b); !errors.Is(err, state.ErrConflict) {
			return err
		}

		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// tryBatch leaves the batch unchanged if it returns state.ErrConflict.
func (m *worker) tryBatch(ctx context.Context, b *message.Batch) error {
	m.journal.startBatch()
	results, states, err := m.foldAll(ctx, b)
	if err != nil {
		return err
	}

	if err := m.saveChanged(ctx, states); err != nil {
		return fmt.Errorf("aggregate: %w", err)
	}

	hook.At("aggregate.saved")
	m.journal.endBatch(b.End.Sort)
	return m.writeResults(b, results)
}

// foldAll loads the states of all keys and folds the messages into them, in order.
func (m *worker) foldAll(ctx context.Context, b *message.Batch) (results [][]folded, states map[string]*keyState, err error) {
	results, keys := make([][]folded, b.Len()), make([][]string, b.Len())
	states, inherited := map[string]*keyState{}, map[string]string{}
	for i := range b.Len() {
		results[i], keys[i] = make([]folded, len(m.config.Entries)), make([]string, len(m.config.Entries))
		for k, entry := range m.config.Entries {
			var ok bool
			if m.scratch, ok = entry.KeyTemplate.Append(m.scratch[:0], b, i, route.RenderOptions{}); !ok || len(m.scratch) == 0 {
				results[i][k].err = jsonfield.ExplainMissing(fmt.Errorf("a field of the key %s is missing or empty", entry.Key), entry.KeyTemplate, b.Payload(i))
				continue
			}

			keys[i][k] = state.Key(entry.Path.String()+m.scopes[k].Suffix, string(m.scratch))
			states[keys[i][k]] = nil
			if m.scopes[k].Inherits {
				inherited[keys[i][k]] = state.Key(entry.Path.String(), string(m.scratch))
			}
		}
	}

	loaded, err := m.store.Load(ctx, slices.AppendSeq(slices.Collect(maps.Keys(states)), maps.Values(inherited)))
	if err != nil {
		return nil, nil, fmt.Errorf("aggregate: %w", err)
	}

	for key := range states {
		value := loaded[key]
		if shared, ok := inherited[key]; ok && value.Data == nil {
			value.Data = loaded[shared].Data
		}

		if states[key], err = m.decodeState(value); err != nil {
			return nil, nil, fmt.Errorf("aggregate: the state of %s is damaged: %w", key, err)
		}
	}

	if err := m.pruneReaders(ctx, states); err != nil {
		return nil, nil, fmt.Errorf("aggregate: %w", err)
	}

	// If the route stops, the later records are read again. A record counts with all of its messages.
	stops := false
	for i := 0; i < b.Len() && (!stops || b.Msg(i).Ordinal == b.Msg(i-1).Ordinal); i++ {
		accepted := m.foldMessage(b, i, keys[i], states, results[i])
		stops = stops || !accepted && m.config.OnError == "fail" && m.onError == route.OnErrorStop
	}

	return results, states, nil
}

// foldMessage computes all entries for message i. A refused message changes no state.
func (m *worker) foldMessage(b *message.Batch, i int, keys []string, states map[string]*keyState, results []folded) (accepted bool) {
	end := jsonfield.RecordEnd(b, i)
	for k, entry := range m.config.Entries {
		if s := states[keys[k]]; s != nil {
			name, isKnown := m.journal.nameResult(b, i, end, entry), false
			if s.hasCounted(end) {
				results[k], isKnown = m.journal.find(name, s.Pages[m.partition])
			}

			if !isKnown {
				m.drafts[k].copyValues(s)
				results[k] = m.fold(b, i, entry, &m.drafts[k], s.hasCounted(end))
			}

			m.journal.add(name, results[k])
			if !isKnown && s.hasCounted(end) && m.journal.hasBegun {
				// The run that counted a later record didn't see this one. Its result is found again only
				// if the state is saved with the new length of the journal.
				s.markCounted(m.partition, s.counted)
			}
		}

		if results[k].err != nil && m.config.OnError != OnErrorSkip {
			return false
		}
	}

	for k, key := range keys {
		if s := states[key]; results[k].err == nil && !m.config.ReadOnly && !s.hasCounted(end) {
			if m.writer != "" && s.Writer != "" && s.Writer != m.writer {
				m.stage.warnings.warnOfSecondPartition(m.log, m.config.Entries[k])
			}

			s.Writer = m.writer
			s.copyValues(&m.drafts[k])
			s.markCounted(m.partition, end)
		}
	}

	return true
}

// pruneReaders bounds Read in the states that this partition joins. It removes the partitions that
// won't read their messages again. Their journals say how far they are.
func (m *worker) pruneReaders(ctx context.Context, states map[string]*keyState) error {
	var joined []*keyState
	partitions := map[string]string{m.partition: ""}
	for _, s := range states {
		if s.counted == "" && (s.Pruned || len(s.Read) >= maxReaders) {
			joined = append(joined, s)
			maps.Copy(partitions, s.Read)
		}
	}

	if joined == nil {
		return nil
	}

	// This comes after the states were loaded, so it is at least as new as what pruned them.
	durable, err := m.journal.loadDurable(ctx, slices.Collect(maps.Keys(partitions)))
	if err != nil {
		return err
	}

	for _, s := range joined {
		if s.Pruned {
			s.counted = durable[m.partition]
		}

		for partition, end := range s.Read {
			if position, hasJournal := durable[partition]; len(s.Read) >= maxReaders/2 && (!hasJournal || end <= position) {
				delete(s.Read, partition)
				delete(s.Pages, partition)
				s.Pruned = true
			}
		}
	}

	return nil
}

func (m *worker) decodeState(value state.Value) (*keyState, error) {
	s := &keyState{version: value.Version}
	if value.Data != nil {
		if err := json.Unmarshal(value.Data, s); err != nil {
			return nil, err
		}
	}

	s.counted = s.Read[m.partition]
	return s, nil
}

// fold computes the result of an entry, and changes the draft of its state.
func (m *worker) fold(b *message.Batch, i int, entry *Entry, s *keyState, wasCounted bool) (f folded) {
	at, timed, err := m.timeOf(b, i)
	if err != nil {
		return folded{err: err}
	}

	// The payload must have room for the result.
	if m.input, err = entry.Path.Put(m.input[:0], m.bodiless.Payload(b, i), jsonNull); err != nil {
		return folded{err: err}
	}

	overwrite, _ := b.Meta(i, "mqb.aggregate.overwrite")

	if entry.Expression != nil {
		f.result, f.err = m.foldExpression(b, i, entry, s, wasCounted)
	} else {
		f.late = timed && at < s.Time && string(overwrite) != "true"
		f.result, f.err = m.foldFields(b, i, entry, s, at, string(overwrite) == "true", wasCounted)
	}

	return f
}

// hasCounted reports whether an earlier run has counted the record with this end.
func (s *keyState) hasCounted(end string) bool { return end != "" && end <= s.counted }

func (s *keyState) markCounted(partition, end string) {
	s.changed = true
	if end == "" {
		return
	}

	if s.Read == nil {
		s.Read = map[string]string{}
	}

	s.Read[partition] = end
}

// timeOf returns the time of a message in milliseconds. timed is false for the clock.
func (m *worker) timeOf(b *message.Batch, i int) (at float64, timed bool, err error) {
	if m.config.TimeTemplate == nil {
		return float64(time.Now().UnixMilli()), false, nil
	}

	value, ok := m.config.TimeTemplate.Value(b, i, "")
	if number, isNumber := numberOf(value); ok && isNumber && isFinite(number*1000) {
		if number < 1e11 {
			number *= 1000
		}

		return number, true, nil
	}

	if value.IsObject() {
		value = value.Get("$date") // of MongoDB
	}

	switch t, ok := timetext.Parse(value.Str, time.UTC); {
	case !ok:
		shown := jsontext.AppendString(nil, []byte(value.Str))
		if value.Type != gjson.String {
			shown = []byte(value.Raw)
		}

		return 0, true, fmt.Errorf("%s is not a time: it is %s", m.config.Time, jsonfield.Show(shown, m.stage.site.Spec))
	case time.Unix(0, t.UnixNano()).Equal(t):
		return float64(t.UnixNano()) / 1e6, true, nil
	default: // too far from 1970 for nanoseconds
		return float64(t.UnixMilli()), true, nil
	}
}

// foldExpression evaluates an expression over the payload, with the state as one more field.
func (m *worker) foldExpression(b *message.Batch, i int, entry *Entry, s *keyState, wasCounted bool) (result []byte, err error) {
	evaluate := func(expression *route.Expression, value []byte) ([]byte, error) {
		if value == nil {
			value = []byte("null")
		}

		if m.input, err = (jsonfield.Path{"state"}).Put(m.input[:0], m.bodiless.Payload(b, i), value); err != nil {
			return nil, err
		}

		return expression.Append(nil, m.input, b, i)
	}
	before := s.Value
	if !wasCounted {
		if s.Value, err = evaluate(entry.Expression, before); err != nil {
			return nil, err
		}
	}

	result = s.Value
	if entry.Emit == "previous" {
		result = before
	}

	if entry.Output == nil || result == nil {
		return result, nil
	}

	return evaluate(entry.Output, result)
}

// saveChanged stores the states, and before them or with them, the results that they explain.
func (m *worker) saveChanged(ctx context.Context, states map[string]*keyState) error {
	changed, length, err := m.journal.newPages(ctx, m.stage.stores.IsAtomic)
	if err != nil {
		return err
	}

	for key, s := range states {
		if !s.changed {
			continue
		}

		if length > 0 {
			if s.Pages == nil {
				s.Pages = map[string]uint64{}
			}

			s.Pages[m.partition] = length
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
func (m *worker) writeResults(b *message.Batch, results [][]folded) error {
	var bad connectors.RowsError
	late, skipped := make([]string, b.Len()), make([]string, b.Len())
	m.spare = b.Rewrite(m.spare, func(dst []byte, i int) []byte {
		text := m.bodiless.Payload(b, i)
		var notes [2][]string
		for k, entry := range m.config.Entries {
			f := results[i][k]
			if f.result == nil {
				f.result = []byte("null")
			} else if entry.InRows && entry.Expression != nil {
				f.result = jsontext.RespellNumbers(slices.Clip(f.result), 0, jsonfield.AppendCalculated)
			}

			var out []byte
			if f.err == nil {
				out, f.err = entry.Path.Put(m.texts[k%2][:0], text, f.result)
			}

			if f.err != nil && m.config.OnError != OnErrorSkip {
				bad.Add(i, fmt.Errorf("aggregate: %w", f.err))
				return append(dst, b.Payload(i)...)
			}

			if f.err != nil {
				notes[1] = append(notes[1], entry.Path.String())
				continue
			}

			if f.late {
				notes[0] = append(notes[0], entry.Path.String())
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

	growth.Trim(&m.spare, &m.scratch, &m.input, &m.texts[0], &m.texts[1])

	switch {
	case bad.Rows == nil:
		return nil
	case m.config.OnError == OnErrorDrop && m.onError != route.OnErrorDLQ:
		jsonfield.DropRefused(b, bad.Rows)
		return nil
	}

	return &bad
}

// Close implements connectors.Middleware. The stage closes the store.
func (*worker) Close() error { return nil }
