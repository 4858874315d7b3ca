package middleware

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/route"
)

func deduplicationType(open StateOpener) connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "deduplication",
			NewConfig: func() any { return new(DeduplicationConfig) },
			Capabilities: func(config any) route.MiddlewareCapabilities {
				c := config.(*DeduplicationConfig)
				if c.Store == storeOutput {
					return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, ReadsFields: true, ReplaySame: true, InboxTTL: c.TTL, SetsID: c.keysByContent(), NeedsID: c.needsID()}
				}

				place, _ := state.Parse(c.storeURL())
				// Serial, so that the first message with a key is the one that passes.
				return route.MiddlewareCapabilities{Shape: route.ShapeDrop, Drops: true, Remembers: true, ReadsFields: true, Serial: true, Stateful: place == state.Memory, Local: place == state.Local, Condition: c.storeCondition(), NeedsID: c.needsID()}
			},
			Input:    true, // on the output it would be too late to skip a message
			Reserved: []string{"replay_response=false"},
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			c := config.(*DeduplicationConfig)
			if c.Store == storeOutput {
				return inboxKeyStage{c}, nil
			}

			return &deduplicationStage{config: c, replays: site.Replays, stop: site.OnError == route.OnErrorStop, store: open.newStore(c.storeURL(), deduplicationPrefix, site)}, nil
		},
		OwnState: func(config any, site connectors.Site) []connectors.StateServer {
			return state.Servers(config.(*DeduplicationConfig).Store, storeOptions(deduplicationPrefix, site))
		},
	}
}

// DeduplicationConfig configures deduplication.
type DeduplicationConfig struct {
	Store        string        `yaml:"store" names:"url" doc:"Where the keys are kept: output, postgres://…/database[/table], mysql://…, mongodb://…, redis://…/0[/prefix], sqlite:///file.db, sled:///directory or memory://name?max_keys=N."`
	SledPath     string        `yaml:"sled_path" names:"file" doc:"The same as store: sled://<path>."`
	TTL          time.Duration `yaml:"ttl_seconds" required:"true" min:"1s" doc:"How long a key is remembered."`
	Key          string        `yaml:"key" template:"true" doc:"A template, for example ${payload:order_id}. The default is the id that the producer gave to the message."`
	OnMissingKey string        `yaml:"on_missing_key" default:"fail" enum:"fail|message_id" doc:"If a field of the key is missing, or the whole key is empty. fail: the route's on_error applies. message_id: use the id of the message, as a tombstone always does."`
	AcrossRuns   bool          `yaml:"across_runs" default:"false" doc:"With a schedule that has read: all, skip all records that earlier runs have written. Otherwise a record passes again if it has the same position in the input."`

	key *route.Template
}

// Summary implements route.Summarizer.
func (*DeduplicationConfig) Summary() string {
	return "Skips messages whose key was seen before. Set `key` to a business key, because many systems give a message a new id when it is sent again.\n\n" +
		"A key counts as seen once its message is durable in the output. Until then, a message with the same key in another partition waits. After a crash, a message that is read again passes. " +
		"A dead letter counts as seen too. If the partition that a message waits for no longer exists, for example because its route was deleted, the message passes after 30 seconds, with a warning.\n\n" +
		"With `store: output`, a SQL output stores the keys in the transaction of their rows: see [Skip duplicates](../../guides/databases.md#skip-duplicates).\n\n" +
		"Nodes share the keys in PostgreSQL, MySQL, MongoDB and Redis. Duplicates pass if Redis loses keys, so set `appendonly yes`, `appendfsync always` and `maxmemory-policy noeviction`. With `sqlite` and `sled` one node holds all partitions of the route, because the keys are on its disk. Files of mq-bridge's sled store aren't read. `memory` forgets the keys when the process ends."
}

// Validate checks the configuration.
func (c *DeduplicationConfig) Validate(route.Side) (errs []error) {
	switch {
	case c.Store == "" && c.SledPath == "":
		return []error{&route.ConfigError{Field: "store", Msg: "is required", Hint: storeOutput + ", " + state.Schemes}}
	case c.Store != "" && c.SledPath != "":
		return []error{&route.ConfigError{Field: "sled_path", Msg: "says the same as store", Hint: "keep one of them"}}
	}

	if _, err := state.Parse(c.storeURL()); err != nil {
		errs = append(errs, &route.ConfigError{Field: "store", Msg: err.Error()})
	}

	if c.Key != "" {
		var err error
		if c.key, err = route.CompileTemplate(c.Key); err != nil {
			errs = append(errs, &route.ConfigError{Field: "key", Msg: err.Error()})
		} else if len(c.key.Tokens()) == 0 {
			errs = append(errs, &route.ConfigError{Field: "key", Msg: "is the same for all messages, so all but the first would be skipped", Hint: "key: \"${payload:order_id}\""})
		}
	}

	return errs
}

// CheckRoute implements route.RouteChecker.
func (c *DeduplicationConfig) CheckRoute(spec *route.Spec) []*route.ConfigError {
	switch {
	case !c.AcrossRuns:
		return nil
	case spec.Schedule == nil || !spec.Schedule.ReadsAll || c.Store == storeOutput:
		return []*route.ConfigError{{Field: "across_runs", Msg: "is only for a schedule with read: all, and store: output doesn't need it", Hint: "remove it"}}
	case spec.Output.SinkCapabilities().Replaces:
		return []*route.ConfigError{{Field: "across_runs", Msg: "would leave only the new records in a table that load_mode replaces", Hint: "remove one of them"}}
	}

	return nil
}

func (c *DeduplicationConfig) storeURL() string {
	if c.SledPath != "" {
		return "sled://" + c.SledPath
	}

	return c.Store
}

func (c *DeduplicationConfig) needsID() bool {
	return c.key != nil && slices.Contains(route.KeyPartsOf(c.key.Tokens()), route.KeyPart{Namespace: "metadata", Name: route.IDKey})
}

// States implements route.StateKeeper.
func (c *DeduplicationConfig) States() []string {
	if c.Store == storeOutput {
		return nil
	}

	return []string{"keys in " + c.storeURL()}
}

// storeCondition returns what the store needs to keep its keys.
func (c *DeduplicationConfig) storeCondition() string {
	if strings.HasPrefix(c.Store, "redis://") || strings.HasPrefix(c.Store, "rediss://") {
		return "Redis keeps the keys of deduplication: appendonly yes, appendfsync always, maxmemory-policy noeviction, and no failover"
	}

	return ""
}

// Kinds of keys. They keep a business key apart from an equal id.
const (
	kindKey = "key"
	kindID  = "id"
)

// appendKey appends the key of message i. kind is "" if the message has none.
func (c *DeduplicationConfig) appendKey(dst []byte, b *message.Batch, i int, identity message.Identity) (key []byte, kind string) {
	if c.key != nil {
		if key, ok := c.key.Append(dst, b, i, route.RenderOptions{Identity: identity}); ok && len(key) > len(dst) {
			return key, kindKey
		}

		if c.OnMissingKey != "message_id" && !b.IsTombstone(i) {
			return dst, ""
		}
	}

	if id, _ := b.Meta(i, route.MessageIDKey); len(id) > 0 {
		return append(dst, id...), kindID
	}

	dst = identity.AppendRecord(dst, b.Msg(i).Ordinal)
	if part, isPart := b.Meta(i, route.PartKey); isPart {
		dst = append(append(dst, '/'), part...)
	}

	return dst, kindID
}

func (c *DeduplicationConfig) missingKeyError(payload []byte) error {
	err := fmt.Errorf("deduplication: a field of the key %s is missing or empty (on_missing_key: message_id uses the id of the message instead)", c.Key)
	return jsonfield.ExplainMissing(err, c.key, payload)
}

type deduplicationStage struct {
	config  *DeduplicationConfig
	store   *connectors.Shared[state.Store]
	stop    bool
	replays bool
}

// Close implements connectors.Stage.
func (s *deduplicationStage) Close() error { return s.store.Close() }

// Open implements connectors.Stage. The position in the claim tells which messages of earlier
// runs are durable.
func (s *deduplicationStage) Open(ctx context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	store, err := s.store.Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("deduplication: %w", err)
	}

	m := &deduplication{config: s.config, stop: s.stop, store: store, identity: claim.Identity(),
		partition: claim.RouteUID + "/" + claim.Partition.ID, epoch: claim.Epoch, patience: holderPatience, mayResume: claim.MayResume, log: claim.Log}
	if spec := claim.Spec; spec != nil && spec.Schedule != nil && spec.Schedule.ReadsAll {
		m.reading = "series " + claim.Series
	}

	if s.replays {
		m.mergedAt = claim.Record.MergedAt
	}

	if err := m.begin(ctx, claim.Record.Position.Sort); err != nil {
		return nil, fmt.Errorf("deduplication: %w", err)
	}

	return m, nil
}

// holder is the value of a key: the record that took it.
type holder struct {
	Partition string `json:"partition"`
	Epoch     uint64 `json:"epoch"`
	// After is the sort key of the position after the record.
	After string `json:"after"`
	// Reading is that of the record's run.
	Reading string `json:"reading,omitempty"`
}

// deduplication lets the first message with a key pass. A key isn't confirmed when its message
// is durable. Instead, the history of the message's partition tells what became of it.
type deduplication struct {
	config    *DeduplicationConfig
	store     state.Store
	identity  message.Identity
	partition string
	epoch     uint64
	// reading tells apart the scheduled runs that each read the whole input, since their positions begin anew.
	// It is "" for other routes.
	reading  string
	stop     bool   // the route stops at a bad record; see filter
	mergedAt string // see checkpoint.Record
	patience time.Duration
	scratch  []byte
	// mayResume is connectors.Claim.MayResume. abandoned has the last run of each partition that won't resume.
	mayResume func(ctx context.Context, routeUID, partition string) (bool, error)
	abandoned map[string]pastRun
	log       *slog.Logger

	mu      sync.Mutex
	history history // of this partition; only Settle changes it

	stored    state.Value // as history was last stored
	isUnsaved bool        // the last attempt to store history failed
}

// holderPatience is how long a message waits for one with the same key in another partition.
const holderPatience = 30 * time.Second

// begin adds this run to the history of the partition.
func (m *deduplication) begin(ctx context.Context, start string) error {
	for {
		var err error
		if m.history, m.stored, err = m.loadHistory(ctx, m.partition); err != nil {
			return err
		}

		m.history.cover(m.mergedAt)
		if err := m.history.begin(m.epoch, m.reading, start); err != nil {
			return err
		}

		if err := m.saveHistory(ctx); !errors.Is(err, state.ErrConflict) {
			return err
		}
	}
}

func (m *deduplication) loadHistory(ctx context.Context, partition string) (h history, stored state.Value, err error) {
	key := state.Key("partition", partition)
	loaded, err := m.store.Load(ctx, []string{key})
	if err == nil {
		h, err = decodeHistory(loaded[key].Data)
	}

	return h, loaded[key], err
}

func (m *deduplication) saveHistory(ctx context.Context) error {
	data, err := json.Marshal(m.history)
	if err != nil {
		return err
	}

	if err := m.store.Save(ctx, map[string]state.Value{state.Key("partition", m.partition): {Data: data, Version: m.stored.Version}}, 0); err != nil {
		return err
	}

	m.stored.Version++
	return nil
}

// Settle implements connectors.Settler. Other partitions learn that these keys are taken for
// good.
func (m *deduplication) Settle(ctx context.Context, position message.Position) error {
	m.mu.Lock()
	hasMoved := m.history.settle(position.Sort)
	m.mu.Unlock()
	if !hasMoved && !m.isUnsaved {
		return nil
	}

	err := m.saveHistory(ctx)
	if errors.Is(err, state.ErrConflict) {
		err = m.saveOverOwnHistory(ctx)
	}

	m.isUnsaved = err != nil
	return err
}

// saveOverOwnHistory handles a conflict. This run may have caused it, with a write whose reply
// was lost.
func (m *deduplication) saveOverOwnHistory(ctx context.Context) error {
	stored, value, err := m.loadHistory(ctx, m.partition)
	if err != nil {
		return err
	}

	if n := len(stored.Runs); n > 0 && stored.Runs[n-1].Epoch > m.epoch {
		return fmt.Errorf("deduplication: %w: a newer run of the partition has started", connectors.ErrSuspect)
	}

	m.stored = value
	return m.saveHistory(ctx)
}

// Process removes messages whose key another message has.
func (m *deduplication) Process(ctx context.Context, b *message.Batch) error {
	if b.Len() == 0 {
		return nil
	}

	keys := m.readKeys(b)
	duplicate, err := m.takeKeys(ctx, b, keys)
	if err != nil {
		return err
	}

	kept := 0
	var bad connectors.RowsError
	b.Keep(func(i int) bool {
		if i < len(keys) && duplicate[i] {
			b.Deduplicated++
			return false
		}

		if i < len(keys) && keys[i] == "" {
			bad.Add(kept, m.config.missingKeyError(b.Payload(i)))
		}

		kept++
		return true
	})
	return bad.AsError()
}

// readKeys returns the key of each message, "" if it has none. If the route stops at such a
// message, the later ones are read again, and must not take their keys now.
func (m *deduplication) readKeys(b *message.Batch) []string {
	keys := make([]string, 0, b.Len())
	for i := range b.Len() {
		var kind string
		if m.scratch, kind = m.config.appendKey(m.scratch[:0], b, i, m.identity); kind != "" {
			keys = append(keys, state.Key(kind, string(m.scratch)))
		} else if keys = append(keys, ""); m.stop {
			break
		}
	}

	growth.Trim(&m.scratch)

	return keys
}

// takeKeys takes the free keys for their messages, and reports which messages are duplicates.
// While a message with the same key isn't durable in another partition, it waits without
// taking any key, so that two partitions never wait for each other.
func (m *deduplication) takeKeys(ctx context.Context, b *message.Batch, keys []string) (duplicate []bool, err error) {
	var awaited blocker
	deadline, pause := time.Now().Add(m.patience), 10*time.Millisecond
	for {
		duplicate, taken, waitsFor, err := m.judgeKeys(ctx, b, keys)
		if err != nil {
			return nil, err
		}

		switch {
		case waitsFor.partition == "":
			err := m.store.Save(ctx, taken, m.config.TTL)
			if !errors.Is(err, state.ErrConflict) {
				return duplicate, err
			}
		case waitsFor != awaited:
			awaited, deadline = waitsFor, time.Now().Add(m.patience)
		case time.Now().After(deadline):
			if err := m.abandon(ctx, waitsFor); err != nil {
				return nil, err
			}
		}

		if err := wait.Sleep(ctx, pause); err != nil {
			return nil, err
		}

		pause = min(2*pause, time.Second)
	}
}

// blocker is another partition whose message isn't durable yet, and how far it is.
type blocker struct {
	partition string
	lastRun   pastRun
}

// abandon frees the keys of a partition that has made no progress, unless it may still resume. Whether
// its last messages were written can't be known, and a duplicate is better than a route that waits forever.
func (m *deduplication) abandon(ctx context.Context, stuck blocker) (err error) {
	mayResume := true
	if routeUID, partition, _ := strings.Cut(stuck.partition, "/"); m.mayResume != nil {
		if mayResume, err = m.mayResume(ctx, routeUID, partition); err != nil {
			return fmt.Errorf("deduplication: %w", err)
		}
	}

	if mayResume {
		return &connectors.Error{Class: connectors.ClassRetryable, Err: fmt.Errorf("deduplication: a message with the same key in partition %s isn't written yet", stuck.partition), Hint: "check that its route runs"}
	}

	m.log.Warn("deduplication frees the unconfirmed keys of a partition that no longer exists, so its last messages may pass twice", "holder", stuck.partition)
	if m.abandoned == nil {
		m.abandoned = map[string]pastRun{}
	}

	m.abandoned[stuck.partition] = stuck.lastRun
	return nil
}

// judgeKeys decides about the messages without changing anything. waitsFor is a partition that
// has to make a message durable first, or zero.
func (m *deduplication) judgeKeys(ctx context.Context, b *message.Batch, keys []string) (duplicate []bool, taken map[string]state.Value, waitsFor blocker, err error) {
	wanted := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return key == "" })

	held, err := m.store.Load(ctx, wanted)
	if err != nil {
		return nil, nil, blocker{}, err
	}

	// Load the histories after the keys. A history is then at least as new as the runs that
	// took the keys.
	others := map[string]history{}
	duplicate, taken = make([]bool, len(keys)), make(map[string]state.Value, len(keys))
	for i, key := range keys {
		if key == "" {
			continue
		}

		if _, again := taken[key]; again {
			duplicate[i] = true
			continue
		}

		own := holder{Partition: m.partition, Epoch: m.epoch, After: jsonfield.RecordEnd(b, i), Reading: m.reading}
		value := held[key]
		if value.Data != nil {
			var by holder
			if err := json.Unmarshal(value.Data, &by); err != nil {
				return nil, nil, blocker{}, fmt.Errorf("deduplication: the value of the key %s is damaged: %w", key, err)
			}

			fate, err := m.fateOf(ctx, by, own, others)
			switch {
			case err != nil:
				return nil, nil, blocker{}, err
			case fate == inFlight && by.Partition != m.partition:
				return nil, nil, blocker{by.Partition, others[by.Partition].lastRun()}, nil
			case fate != isLost:
				duplicate[i] = true
				continue
			}
		}

		data, err := json.Marshal(own)
		if err != nil {
			return nil, nil, blocker{}, err
		}

		taken[key] = state.Value{Data: data, Version: value.Version}
	}

	return duplicate, taken, blocker{}, nil
}

// fateOf returns what became of the record that has a key.
func (m *deduplication) fateOf(ctx context.Context, by, own holder, others map[string]history) (fate, error) {
	if by.Partition == m.partition {
		if by.Epoch > m.epoch {
			return 0, fmt.Errorf("deduplication: %w: a newer run of the partition has started", connectors.ErrSuspect)
		}

		// Without a reading, the history may have taken the record for durable by the positions of an earlier one.
		if by.After == own.After && (!m.config.AcrossRuns || by.Reading == own.Reading || by.Reading == "") {
			return isLost, nil // the same record is read again
		}

		m.mu.Lock()
		defer m.mu.Unlock()
		return m.history.fateOf(by), nil
	}

	known, ok := others[by.Partition]
	if !ok {
		var err error
		if known, _, err = m.loadHistory(ctx, by.Partition); err != nil {
			return 0, err
		}

		others[by.Partition] = known
	}

	fate := known.fateOf(by)
	if last, ok := m.abandoned[by.Partition]; ok && fate == inFlight && last == known.lastRun() {
		return isLost, nil
	}

	return fate, nil
}

// Close implements connectors.Middleware. The stage closes the store.
func (*deduplication) Close() error { return nil }
