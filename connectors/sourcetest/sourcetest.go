// Package sourcetest is the conformance suite of connectors.Source. A connector describes
// how to create its data and which capabilities it has. Only the tests for those run.
//
//	func TestSource(t *testing.T) {
//		sourcetest.Run(t, sourcetest.Harness{
//			New: func(t *testing.T) *sourcetest.Subject {
//				path := filepath.Join(t.TempDir(), "a.jsonl")
//				return &sourcetest.Subject{
//					Open:    func(t *testing.T) connectors.Source { return newSource(t, path) },
//					Append:  func(t *testing.T, from, n int) { appendLines(t, path, from, n) },
//					Payload: func(i int) []byte { return fmt.Appendf(nil, `{"n":%d}`, i) },
//					Ends:    true,
//					Resumes: true,
//					LoseTail: func(t *testing.T, keep int) { truncate(t, path, keep) },
//				}
//			},
//		})
//	}
package sourcetest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Harness is the argument of Run.
type Harness struct {
	// New creates empty data with one partition. It is called once per test and registers
	// its own clean-up. Tests run one after another.
	New func(t *testing.T) *Subject
	// Records is how many records most tests write (default 300). A slow system may use
	// fewer, but at least 20.
	Records int
	// Blocked is how long a Read without records has to stay blocked to pass (default
	// 50 ms).
	Blocked time.Duration
	// Timeout limits each call (default 20 s).
	Timeout time.Duration
}

// Subject is one source with its own data. Optional fields may be nil or false. Each
// describes a capability of the source and enables the tests for it.
type Subject struct {
	// Open returns a source for the data. The suite closes it. Each call acts like another
	// process that starts after the previous one.
	Open func(t *testing.T) connectors.Source
	// Append adds records [from, from+n) and returns when a reader can see them. from is
	// the number of records added so far.
	Append func(t *testing.T, from, n int)
	// Payload is the payload of record i as read. All payloads differ, except in a Dense
	// subject, whose ordinals identify records.
	Payload func(i int) []byte

	// Preloaded is the number of records that a source without Append has from the start.
	// An endless source has more.
	Preloaded int
	// Spec is the route. The default is a plain one. The suite sets BatchSize.
	Spec *route.Spec
	// Partition is the ID of the partition to test. "" selects the only one.
	Partition string

	// Ends means that Read returns ErrEndOfInput at the end of the data instead of waiting.
	Ends bool
	// Resumes means that a reader can resume at any stored position.
	Resumes bool
	// Redelivers means that the source has no positions, and delivers unsettled records to
	// the next reader.
	Redelivers bool
	// Unordered means that the source delivers records in any order.
	Unordered bool
	// Dense means that ordinals are record numbers without gaps, and that positions are
	// numbered, as in a file.
	Dense bool
	// LoseHead removes the first n records (retention).
	LoseHead func(t *testing.T, n int)
	// LoseTail removes all records from number keep on (truncation).
	LoseTail func(t *testing.T, keep int)
	// Replace replaces the data that was read by other data.
	Replace func(t *testing.T)
	// AppendBad adds one unreadable record. It has no record number.
	AppendBad func(t *testing.T)
	// Measures means that the source is a Backlogger that counts from any position.
	Measures bool
	// Held returns the number of the first record in the source. Set it if the source
	// deletes settled records.
	Held func(t *testing.T) int
}

// Run runs all tests that apply to the subject, as named subtests.
func Run(t *testing.T, h Harness) {
	h.Records = cmp.Or(h.Records, 300)
	h.Blocked = cmp.Or(h.Blocked, 50*time.Millisecond)
	h.Timeout = cmp.Or(h.Timeout, 20*time.Second)

	// This subject only describes the capabilities. Each test has its own.
	capable := h.New(t)
	for _, b := range behaviours {
		if b.applies(capable) {
			t.Run(b.name, func(t *testing.T) { b.run(newRig(t, h)) })
		}
	}
}

type behaviour struct {
	name    string
	applies func(*Subject) bool
	run     func(*rig)
}

func always(*Subject) bool { return true }

func canAppend(subject *Subject) bool { return subject.Append != nil }

func canResume(subject *Subject) bool { return subject.Resumes }

// rig is the state of one test: its subject, its seed and the number of records.
type rig struct {
	*testing.T
	harness  Harness
	subject  *Subject
	rng      *rand.Rand
	appended int
	known    map[string]bool // payloads of an unordered source
	runs     int
}

func newRig(t *testing.T, h Harness) *rig {
	t.Helper()
	subject := h.New(t)
	seed := uint64(time.Now().UnixNano())
	if v := os.Getenv("MQB_TEST_SEED"); v != "" {
		n, err := strconv.ParseUint(v, 10, 64)
		if err != nil {
			t.Fatalf("MQB_TEST_SEED: %v", err)
		}

		seed = n
	}

	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("to repeat this run, set MQB_TEST_SEED=%d", seed)
		}
	})
	return &rig{T: t, harness: h, subject: subject, rng: rand.New(rand.NewPCG(seed, 0)), appended: subject.Preloaded, known: map[string]bool{}}
}

// appendRecords adds n records, unless the source is preloaded.
func (r *rig) appendRecords(n int) {
	r.Helper()
	if r.subject.Append == nil {
		return
	}

	r.subject.Append(r.T, r.appended, n)
	for i := r.appended; i < r.appended+n && r.subject.Unordered; i++ {
		r.known[string(r.subject.Payload(i))] = true
	}

	r.appended += n
}

// run is one run of the partition under test: a source, its reader and the claim.
type run struct {
	rig       *rig
	source    connectors.Source
	partition connectors.Partition
	claim     connectors.Claim
	reader    connectors.Reader
	next      int              // number of the next expected record
	read      map[string]int   // of a source that redelivers: the place of each payload in this run
	end       message.Position // end of the last batch
}

type option func(*connectors.Claim)

func withBudget(n int64) option {
	return func(c *connectors.Claim) { c.Budget = message.NewBudget(n) }
}

func withBatchSize(n int) option { return func(c *connectors.Claim) { c.Spec.BatchSize = n } }

func withReject(f func(context.Context, connectors.BadRecord) error) option {
	return func(c *connectors.Claim) { c.Reject = f }
}

func (r *rig) timeoutContext() context.Context {
	ctx, cancel := context.WithTimeout(r.Context(), r.harness.Timeout)
	r.Cleanup(cancel)
	return ctx
}

// startRun starts a run at pos. Its next record has the number next.
func (r *rig) startRun(position message.Position, identity string, next int, opts ...option) *run {
	r.Helper()
	n, err := r.tryStartRun(position, identity, next, opts...)
	if err != nil {
		r.Fatalf("open at position %q: %v", position.Sort, err)
	}

	return n
}

func (r *rig) tryStartRun(position message.Position, identity string, next int, opts ...option) (*run, error) {
	r.Helper()
	src := r.subject.Open(r.T)
	n := &run{rig: r, source: src, next: next, read: map[string]int{}}
	n.partition = r.testedPartition(src)
	id, err := src.Identify(r.timeoutContext(), n.partition, identity)
	if err != nil {
		_ = src.Close()
		return nil, err
	}

	r.runs++
	spec := route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 16 << 20, OnError: route.OnErrorStop}
	if r.subject.Spec != nil {
		spec = *r.subject.Spec
	}

	spec.BatchSize = 64
	n.claim = connectors.Claim{
		Route: "sourcetest", RouteUID: "uid-sourcetest", Series: "s1", Generation: 1, Leg: "out", Node: "n1",
		Partition: n.partition, Epoch: uint64(r.runs), Run: fmt.Sprintf("run-%d", r.runs), Key: "sourcetest/" + n.partition.ID,
		Record:  checkpoint.Record{Epoch: uint64(r.runs), Position: encodeAndDecode(r.T, position), Source: id},
		Resumed: !position.IsZero(), Spec: &spec, Budget: message.NewBudget(message.DefaultBudget),
		Gate:   func() error { return nil },
		Reject: func(_ context.Context, bad connectors.BadRecord) error { return bad.Err },
		Log:    slog.New(slog.DiscardHandler),
	}
	for _, o := range opts {
		o(&n.claim)
	}

	n.reader, err = src.Open(r.timeoutContext(), n.claim)
	if err != nil {
		_ = src.Close()
		return nil, err
	}

	r.checkDeclared(connectors.Opened{Reader: n.reader})
	n.end = n.claim.Record.Position
	return n, nil
}

// encodeAndDecode encodes and decodes a position, as the checkpoint record does.
func encodeAndDecode(t *testing.T, position message.Position) message.Position {
	t.Helper()
	data, err := json.Marshal(position)
	if err != nil {
		t.Fatal(err)
	}

	var out message.Position
	if err := json.Unmarshal(data, &out); err != nil {
		t.Fatal(err)
	}

	return out
}

func (r *rig) testedPartition(src connectors.Source) connectors.Partition {
	r.Helper()
	parts, err := src.Partitions(r.timeoutContext())
	if err != nil {
		r.Fatalf("partitions: %v", err)
	}

	for _, partition := range parts {
		if partition.ID == r.subject.Partition || r.subject.Partition == "" && len(parts) == 1 {
			return partition
		}
	}

	r.Fatalf("partition %q is not among %v", r.subject.Partition, parts)
	return connectors.Partition{}
}

func (n *run) close() {
	n.rig.Helper()
	if err := n.reader.Close(); err != nil {
		n.rig.Errorf("close reader: %v", err)
	}

	if err := n.source.Close(); err != nil {
		n.rig.Errorf("close source: %v", err)
	}
}

// readBatch returns the next batch after checking it. It fails on any error.
func (n *run) readBatch() *message.Batch {
	n.rig.Helper()
	batch, err := n.reader.Read(n.rig.timeoutContext())
	if err != nil {
		n.rig.Fatalf("read after %d records: %v", n.next, err)
	}

	n.checkBatch(batch)
	return batch
}

// checkBatch checks the rules for all batches and counts the records of b.
func (n *run) checkBatch(batch *message.Batch) {
	n.rig.Helper()
	if batch == nil {
		n.rig.Fatal("neither a batch nor an error")
	}

	if got := batch.Read - batch.Dropped - batch.Filtered; got != batch.Len() {
		n.rig.Errorf("read %d - dropped %d - filtered %d = %d, but the batch has %d messages (invariant 4)", batch.Read, batch.Dropped, batch.Filtered, got, batch.Len())
	}

	if batch.Read == 0 && batch.End.Compare(batch.From) == 0 {
		n.rig.Error("the batch has no records and did not move the position")
	}

	if batch.End.Compare(batch.From) < 0 {
		n.rig.Errorf("a batch ends at %q, before its start %q (invariant 3)", batch.End.Sort, batch.From.Sort)
	}

	if !n.end.IsZero() && batch.From.Compare(n.end) != 0 {
		n.rig.Errorf("a batch begins at %q, but the previous one ended at %q", batch.From.Sort, n.end.Sort)
	}

	n.end = batch.End
	if batch.Len() > n.claim.Spec.BatchSize {
		n.rig.Errorf("%d messages in a batch of at most %d", batch.Len(), n.claim.Spec.BatchSize)
	}

	last, previous := int64(-1), batch.From
	for i := range batch.Len() {
		if want := n.rig.subject.Payload(n.next); !n.expects(batch.Payload(i), want) {
			n.rig.Fatalf("record %d is %.100q, want %.100q: lost, repeated or out of order", n.next, batch.Payload(i), want)
		}

		if n.rig.subject.Redelivers {
			n.read[string(batch.Payload(i))] = len(n.read)
		}

		if batch.Msg(i).Ordinal <= last {
			n.rig.Errorf("ordinal %d comes after %d", batch.Msg(i).Ordinal, last)
		}

		last = batch.Msg(i).Ordinal
		if n.rig.subject.Dense && last != int64(n.next) {
			n.rig.Errorf("record %d has the ordinal %d", n.next, last)
		}

		n.checkName(batch, i)
		position := batch.PositionAfter(i)
		if position.Compare(previous) <= 0 {
			n.rig.Errorf("position %q after record %d does not rise from %q (invariant 3)", position.Sort, n.next, previous.Sort)
		}

		previous = position
		n.next++
	}

	if batch.Len() > 0 && batch.PositionAfter(batch.Len()-1).Compare(batch.End) != 0 {
		n.rig.Error("the position after the last message is not the batch's end")
	}
}

// checkName checks that an error would not show a number that only mqb knows.
func (n *run) checkName(batch *message.Batch, i int) {
	n.rig.Helper()
	ordinal := batch.Msg(i).Ordinal
	isOfRun := recordname.InRun("", n.claim.Epoch, ordinal) != ""

	switch name := recordname.Of(batch.Positions, batch.Msg(i)); {
	case isOfRun && (strings.Contains(name, strconv.FormatInt(ordinal, 10)) || strings.Contains(name, strconv.FormatInt(ordinal+1, 10))):
		n.rig.Errorf("record %d is named by its ordinal: %s", n.next, name)
	case name == "" && !isOfRun:
		if _, isNamer := batch.Positions.(recordname.Namer); isNamer {
			n.rig.Errorf("record %d has no name", n.next)
		}
	}
}

// expects reports whether a payload may come now: next, or in any order if it is new.
func (n *run) expects(payload, next []byte) bool {
	if !n.rig.subject.Unordered {
		return string(payload) == string(next)
	}

	_, repeated := n.read[string(payload)]
	return !repeated && n.rig.known[string(payload)]
}

// readTo reads until the next record has the number to, and returns that position. It
// passes each batch to use and releases it.
func (n *run) readTo(to int, use func(*message.Batch)) message.Position {
	n.rig.Helper()
	for n.next < to {
		batch := n.readBatch()
		if use != nil {
			use(batch)
		}

		batch.Release()
	}

	return n.end
}

type readResult struct {
	batch *message.Batch
	err   error
}

// readInBackground calls Read in another goroutine.
func (n *run) readInBackground(ctx context.Context) <-chan readResult {
	out := make(chan readResult, 1)
	go func() {
		batch, err := n.reader.Read(ctx)
		out <- readResult{batch, err}
	}()
	return out
}

// waitForRead waits for a Read that should return now.
func (n *run) waitForRead(c <-chan readResult, why string) readResult {
	n.rig.Helper()
	select {
	case res := <-c:
		return res
	case <-time.After(n.rig.harness.Timeout):
		n.rig.Fatalf("Read did not return: %s", why)
		return readResult{}
	}
}

// wantBlocked fails if Read returns within the time Blocked.
func (n *run) wantBlocked(c <-chan readResult, why string) {
	n.rig.Helper()
	select {
	case res := <-c:
		n.rig.Fatalf("Read returned (batch %v, error %v): %s", res.batch != nil, res.err, why)
	case <-time.After(n.rig.harness.Blocked):
	}
}
