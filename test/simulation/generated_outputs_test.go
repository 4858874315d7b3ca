package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// row is a message in an output or a dlq.
type row struct {
	messageID
	// Seen is the result of the route's aggregate, and Again that of the group's.
	Seen, Again struct{ Count int }

	series string
	key    string // by which the output may recognize a repeat
	order  int    // rises with each write
	isLate bool   // it reached a keyed output after that had refused it to a later epoch
}

// Ways in which an output fails.
const (
	isDown   = "down"
	isBroken = "broken"
	isFull   = "full" // it refuses records as bad
	// isHanging holds up the calls that no fence covers, except those for parts.
	isHanging = "hanging"
)

// outside holds the outputs of a generated route, and what they have refused.
type outside struct {
	mu       sync.Mutex
	rows     map[string][]row // by the id of the output
	keys     map[string]bool  // of keyed outputs, inboxes, unique letters and parts
	logOwner map[string]uint64
	failures map[string]string // by the id of the output
	writes   int
	// refusers has who has refused a message: outputs and services. relapsed has the messages that a
	// service refused after it had accepted them.
	refusers map[messageID][]string
	accepted map[string]bool
	relapsed map[messageID]bool
	// refusedAt has the last epoch in which an output refused a key.
	refusedAt map[string]uint64
}

func newOutside() *outside {
	return &outside{rows: map[string][]row{}, keys: map[string]bool{}, logOwner: map[string]uint64{}, failures: map[string]string{},
		refusers: map[messageID][]string{}, accepted: map[string]bool{}, relapsed: map[messageID]bool{}, refusedAt: map[string]uint64{}}
}

// inputID names the input among the failures, and acksID its acknowledgements.
const inputID, acksID = "input", "acks"

func (o *outside) failureOf(id string) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failures[id]
}

func (o *outside) checkInput() error {
	if o.failureOf(inputID) != "" {
		return errLost
	}

	return nil
}

// The caller of these three methods holds o.mu.

func (o *outside) addRow(id string, r row) {
	o.writes++
	r.order = o.writes
	o.rows[id] = append(o.rows[id], r)
}

func (o *outside) addOnce(id string, r row) {
	if key := id + " " + r.key; !o.keys[key] {
		o.keys[key] = true
		o.addRow(id, r)
	}
}

func (o *outside) refuse(by string, m messageID) error {
	if !slices.Contains(o.refusers[m], by) {
		o.refusers[m] = append(o.refusers[m], by)
	}

	return fmt.Errorf("%s refuses %s", by, m)
}

type outputConfig struct {
	ID          string `yaml:"id"`
	Database    string `yaml:"database"`
	Shares      string `yaml:"shares"`
	Unique      bool   `yaml:"unique"`
	Echoes      bool   `yaml:"echoes"`
	Connections int    `yaml:"connections"`
}

// outputKinds are the capabilities of the outputs.
var outputKinds = map[string]func(c *outputConfig) route.SinkCapabilities{
	"table": func(c *outputConfig) route.SinkCapabilities {
		capabilities := route.SinkCapabilities{Repeat: route.RepeatByTransaction, UsesFencedGate: true, System: c.Database, Inbox: true, LettersOnce: c.Unique}
		if c.Shares != "" {
			capabilities.Rows, capabilities.Updates = c.Database+"/"+c.Shares, true
		}

		return capabilities
	},
	"parts": func(*outputConfig) route.SinkCapabilities { return route.SinkCapabilities{Repeat: route.RepeatByName} },
	"log": func(*outputConfig) route.SinkCapabilities {
		return route.SinkCapabilities{Repeat: route.RepeatByTruncation}
	},
	"keyed":   func(*outputConfig) route.SinkCapabilities { return route.SinkCapabilities{Repeat: route.RepeatByKey} },
	"plain":   func(*outputConfig) route.SinkCapabilities { return route.SinkCapabilities{} },
	"service": func(*outputConfig) route.SinkCapabilities { return route.SinkCapabilities{Answers: true} },
}

// output is a sink in one process.
type output struct {
	*outputConfig
	g    *generated
	p    *process
	kind string
	site connectors.Site
}

func (s *output) Check(context.Context) error { return nil }
func (s *output) Close() error                { return nil }
func (s *output) Session() string             { return "" }

func (s *output) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return s, s.p.call(ctx, "output prepare", func() error { return nil })
}

func (s *output) Open(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	w := &outputWriter{output: s, claim: claim}
	switch {
	case claim.Leg == connectors.LegDeadLetters:
	case s.kind == "table":
		return tableWriter{w}, nil
	case s.kind == "parts":
		return &partsWriter{outputWriter: w, sealed: map[string][]row{}}, nil
	case s.kind == "log":
		return openLog(ctx, w)
	case s.kind == "service":
		return serviceWriter{plainWriter{w}}, nil
	}

	return plainWriter{w}, nil
}

// outputWriter is what all kinds of writers share.
type outputWriter struct {
	*output
	claim connectors.Claim
}

// writeUnfenced is write behind the strict gate. While the output hangs, it retries like a client library that knows
// no gate.
func (w *outputWriter) writeUnfenced(ctx context.Context, effect func(o *outside) error) error {
	if err := w.claim.Gate(); err != nil {
		return err
	}

	w.p.checkProven("writes to " + w.ID)
	for w.g.outside.failureOf(w.ID) == isHanging {
		if err := wait.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}

		w.p.checkNoSuccessor("retries a write to " + w.ID)
	}

	return w.write(ctx, effect)
}

// write runs effect while the output works, with the lock of the outside.
func (w *outputWriter) write(ctx context.Context, effect func(o *outside) error) error {
	err := w.p.call(ctx, "output write", func() error {
		o := w.g.outside
		o.mu.Lock()
		defer o.mu.Unlock()
		switch o.failures[w.ID] {
		case isDown:
			return errLost
		case isBroken:
			return connectors.Permanent(errors.New(w.ID+" is broken"), "")
		}

		return effect(o)
	})
	if errors.Is(err, errLost) {
		return connectors.Connection(err)
	}

	return err
}

func (w *outputWriter) decodeRows(batch *message.Batch, from, to int, key func(i int) string) (rows []row) {
	for i := from; i < to; i++ {
		r := row{series: w.claim.Series, key: key(i)}
		if err := json.Unmarshal(batch.Payload(i), &r); err != nil {
			w.g.w.failf("%s gets %q: %v", w.ID, batch.Payload(i), err)
		}

		rows = append(rows, r)
	}

	return rows
}

func metadataOf(batch *message.Batch, name string) func(i int) string {
	return func(i int) string {
		value, _ := batch.Meta(i, name)
		return string(value)
	}
}

// checkRow returns why the output refuses a row. It always refuses some if the route can take that.
func (w *outputWriter) checkRow(o *outside, r row) error {
	alwaysRefuses := (r.N+int64(r.I+len(w.ID)))%11 == 4 && (w.site.DeadLetters != nil || w.g.first.drops)
	// A part must be the same when it is built again, as TestAPromisedPartWhoseRecordIsNowRefusedIsAGap pins.
	refusesNow := o.failures[w.ID] == isFull && (r.N+int64(r.I))%3 != 0 && w.kind != "parts"
	if w.claim.Leg != connectors.LegDeadLetters && (alwaysRefuses || refusesNow) {
		return o.refuse(w.ID, r.messageID)
	}

	return nil
}

// checkRows returns the refusals of rows, which are numbered from first.
func (w *outputWriter) checkRows(o *outside, rows []row, first int) error {
	var bad connectors.RowsError
	for i, r := range rows {
		if err := w.checkRow(o, r); err != nil {
			bad.Add(first+i, err)
		}
	}

	return bad.AsError()
}

// plainWriter writes to a plain or a keyed output, or to a dlq.
type plainWriter struct{ *outputWriter }

func (w plainWriter) Write(ctx context.Context, batch *message.Batch, from, to int) error {
	keys := w.claim.RepeatKeys()
	key := func(i int) string { return keys.Of(batch, i) }
	if w.Unique {
		key = metadataOf(batch, route.IDKey)
	}

	rows := w.decodeRows(batch, from, to, key)
	return w.writeUnfenced(ctx, func(o *outside) error {
		var bad connectors.RowsError
		for i, r := range rows {
			name := w.ID + " " + r.key
			if o.keys[name] {
				continue
			}

			switch err := w.checkRow(o, r); {
			case err != nil:
				o.refusedAt[name] = max(o.refusedAt[name], w.claim.Epoch)
				bad.Add(from+i, err)
			case w.kind == "keyed" || w.Unique:
				r.isLate = w.claim.Epoch < o.refusedAt[name]
				o.addOnce(w.ID, r)
			default:
				o.addRow(w.ID, r)
			}
		}

		return bad.AsError()
	})
}

// serviceWriter answers lookups and requests. It answers differently each time, and refuses some
// messages now and then.
type serviceWriter struct{ plainWriter }

func (w serviceWriter) WriteReply(ctx context.Context, batch *message.Batch, from, to int, replies *message.Batch) error {
	rows := w.decodeRows(batch, from, to, func(int) string { return "" })
	var bad connectors.RowsError
	var coin int
	err := w.writeUnfenced(ctx, func(o *outside) error {
		o.writes++
		coin = o.writes
		for i, r := range rows {
			if name := w.ID + " " + r.String(); r.N%7 != 2 || (coin+i)%3 == 0 || w.Echoes || !w.g.first.takesBadRecords() {
				o.accepted[name] = true
			} else {
				o.relapsed[r.messageID] = o.relapsed[r.messageID] || o.accepted[name]
				bad.Add(from+i, o.refuse(w.ID, r.messageID))
			}
		}

		return nil
	})
	if err != nil {
		return err
	}

	for i := from; i < to; i++ {
		answer := fmt.Appendf(nil, `{"coin":%d}`, (coin+i)%2)
		if w.Echoes {
			answer = batch.Payload(i)
		}

		replies.Append(answer, batch.Msg(i).Ordinal, batch.Msg(i).Next)
	}

	return bad.AsError()
}

// logWriter appends to a file of its partition, and cuts off what an earlier run didn't commit.
type logWriter struct {
	*outputWriter
	file   string
	length int
}

func (s *output) OwnsState(_ connectors.Partition, state []byte) bool {
	return strings.HasPrefix(string(state), s.ID+" ")
}

func openLog(ctx context.Context, w *outputWriter) (connectors.Writer, error) {
	l := &logWriter{outputWriter: w, file: w.ID + " " + w.claim.Series + "/" + w.claim.Partition.ID}
	committed, hasState := strings.CutPrefix(string(w.claim.Record.SinkState), l.file+" ")
	return l, w.write(ctx, func(o *outside) error {
		// A real file has no epoch, but a lock and the gate, as TestAStaleOwnerThatGetsTheLockCutsNothing pins.
		if o.logOwner[l.file] > w.claim.Epoch {
			return connectors.ErrSuspect
		}

		o.logOwner[l.file] = w.claim.Epoch
		length, _ := strconv.Atoi(committed)
		o.rows[w.ID] = slices.DeleteFunc(o.rows[w.ID], func(r row) bool {
			isCut := r.key == l.file && hasState && l.length == length
			if r.key == l.file && !isCut {
				l.length++
			}

			return isCut
		})
		return nil
	})
}

func (w *logWriter) Write(ctx context.Context, batch *message.Batch, from, to int) error {
	rows := w.decodeRows(batch, from, to, func(int) string { return w.file })
	var isOver bool // guarded by the lock of the outside: a write to a file can't arrive late
	err := w.writeUnfenced(ctx, func(o *outside) error {
		if o.logOwner[w.file] != w.claim.Epoch || isOver {
			return connectors.ErrSuspect
		}

		if err := w.checkRows(o, rows, from); err != nil {
			return err
		}

		for _, r := range rows {
			o.addRow(w.ID, r)
		}

		return nil
	})

	w.g.outside.mu.Lock()
	defer w.g.outside.mu.Unlock()
	if isOver = true; err == nil {
		w.length += len(rows)
	} else if connectors.Classify(err) == connectors.ClassConnection {
		return fmt.Errorf("%w: %v", connectors.ErrSuspect, err) // its end is unknown, so it can't be retried
	}

	return err
}

func (w *logWriter) State(context.Context) ([]byte, error) {
	return fmt.Append(nil, w.file, " ", w.length), nil
}

// partsWriter creates each part at most once.
type partsWriter struct {
	*outputWriter
	open   []row
	digest uint32
	sealed map[string][]row // guarded by the lock of the outside
}

func (w *partsWriter) Stage(_ context.Context, batch *message.Batch, from, to int) error {
	rows := w.decodeRows(batch, from, to, func(int) string { return "" })
	w.g.outside.mu.Lock()
	defer w.g.outside.mu.Unlock()
	if err := w.checkRows(w.g.outside, rows, from); err != nil {
		return err
	}

	w.open = append(w.open, rows...)
	for i := from; i < to; i++ {
		w.digest = crc32.Update(w.digest, crc32.IEEETable, batch.Payload(i))
	}

	return nil
}

func (w *partsWriter) Seal(_ context.Context, from, end message.Position, name string) (checkpoint.Intent, error) {
	first, _ := from.Number()
	next, _ := end.Number()
	if name == "" {
		name = fmt.Sprintf("%s/%s/%s/%d-%d", w.ID, w.claim.Series, w.claim.Partition.ID, first, next-1)
	}

	w.g.outside.mu.Lock()
	defer w.g.outside.mu.Unlock()
	intent := checkpoint.Intent{From: from, End: end, First: first, Last: next - 1, Name: name, Records: int64(len(w.open)), Digest: fmt.Sprint(w.digest)}
	w.sealed[name] = w.open
	return intent, w.Abort()
}

func (w *partsWriter) Publish(ctx context.Context, intent checkpoint.Intent) error {
	if err := w.claim.Gate(); err != nil {
		return err
	}

	w.p.checkProven("creates a part")
	return w.write(ctx, func(o *outside) error {
		if !o.keys[intent.Name] {
			o.keys[intent.Name] = true
			for _, r := range w.sealed[intent.Name] {
				o.addRow(w.ID, r)
			}
		}

		return nil
	})
}

func (w *partsWriter) Exists(ctx context.Context, intent checkpoint.Intent) (bool, error) {
	return callFor(w.p.caller(ctx, "output head"), func() (bool, error) {
		w.g.outside.mu.Lock()
		defer w.g.outside.mu.Unlock()
		return w.g.outside.keys[intent.Name], nil
	})
}

func (w *partsWriter) OpenPart() (records, bytes int64) {
	return int64(len(w.open)), int64(len(w.open))
}
func (w *partsWriter) Covered() []connectors.Range { return nil }

func (w *partsWriter) Abort() error {
	w.open, w.digest = nil, 0
	return nil
}
