package memory

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func payload(i int) []byte { return fmt.Appendf(nil, `{"n":%d,"pad":"%0400d"}`, i, i) }

// produce appends records [from, from+n) to the first partition of the topic.
func produce(t *testing.T, tp *topic, from, n int) {
	t.Helper()
	batch := message.NewBatch()
	rows := make([]int, n)
	for i := range n {
		batch.Append(payload(from+i), 0, 0)
		rows[i] = i
	}

	if _, err := tp.logs[0].append(t.Context(), batch, rows, nil, func() error { return nil }); err != nil {
		t.Fatal(err)
	}
}

func mustOpen(t *testing.T, name string, capacity int) *topic {
	t.Helper()
	tp, err := nodeTopics.In(nil).open(name, capacity, 1)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		// A topic that holds records would be there for a second run of the test.
		tp.logs[0].free(tp.logs[0].next)
		tp.close()
	})
	return tp
}

func TestSource(t *testing.T) {
	for _, c := range []struct {
		name        string
		keep, drain bool
	}{{"plain", false, false}, {"drained", false, true}, {"kept until settled", true, false}, {"kept and drained", true, true}} {
		t.Run(c.name, func(t *testing.T) {
			sourcetest.Run(t, sourcetest.Harness{New: func(t *testing.T) *sourcetest.Subject {
				spec := &route.Spec{Name: "r", ExitOnEmpty: c.drain, MaxRecordBytes: 1 << 20}
				config := &Config{Topic: t.Name(), Capacity: 1 << 20, EnableNack: c.keep, Partitions: 1}
				tp := mustOpen(t, config.Topic, config.Capacity)
				subject := &sourcetest.Subject{
					Open: func(t *testing.T) connectors.Source {
						sourcetest.Declare(t, Type().DeclaredInput(config))
						src, err := Type().NewSource(config, connectors.Site{Spec: spec, Env: connectors.Env{Node: "n1"}})
						if err != nil {
							t.Fatal(err)
						}

						return src
					},
					Append:     func(t *testing.T, from, n int) { produce(t, tp, from, n) },
					Payload:    payload,
					Spec:       spec,
					Ends:       c.drain,
					Redelivers: c.keep,
				}
				return subject
			}})
		})
	}
}

func claim(t *testing.T, src connectors.Source, at message.Position, epoch uint64) connectors.Claim {
	t.Helper()
	parts, err := src.Partitions(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	return connectors.Claim{
		RouteUID: "uid", Partition: parts[0], Epoch: epoch, Record: checkpoint.Record{Position: at}, Spec: &route.Spec{BatchSize: 10, MaxRecordBytes: 1 << 20},
		Budget: message.NewBudget(1 << 20), Gate: func() error { return nil }, Log: slog.New(slog.DiscardHandler),
	}
}

// numbersOf reads n records in a run of their own and returns their numbers.
func numbersOf(t *testing.T, src connectors.Source, c connectors.Claim, n int) []int64 {
	t.Helper()
	r, err := src.Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	batch, err := r.Read(t.Context())
	if err != nil || batch.Len() != n {
		t.Fatalf("%d records, want %d: %v", batch.Len(), n, err)
	}

	defer batch.Release()
	out := make([]int64, n)
	for i := range out {
		out[i] = batch.Msg(i).Ordinal
	}

	return out
}

// A verdict names a record by its number, and is committed before the position that
// passes it: the run that follows a crash still begins at the start.
func TestARecordAfterACrashIsNotTakenForOneThatWasDeadLettered(t *testing.T) {
	config := &Config{Topic: t.Name(), Capacity: 100, Partitions: 1}
	life := func(epoch uint64) []int64 {
		src, err := Type().NewSource(config, connectors.Site{Spec: &route.Spec{}, Env: connectors.Env{Node: "n1"}})
		if err != nil {
			t.Fatal(err)
		}
		defer src.Close() // the topic is empty then, and ends
		produce(t, src.(*source).topic, 0, 5)
		return numbersOf(t, src, claim(t, src, message.Position{}, epoch), 5)
	}
	judged := life(1)
	for _, n := range life(2) {
		if slices.Contains(judged, n) {
			t.Errorf("number %d is given out again", n)
		}
	}
}

func TestTwoRoutesCannotReadOneTopic(t *testing.T) {
	tp := mustOpen(t, t.Name(), 100)
	produce(t, tp, 0, 5)
	src := &source{topic: tp, node: "n1", keepUntilSettled: true}
	r, err := src.Open(t.Context(), claim(t, src, message.Position{}, 7))
	if err != nil {
		t.Fatal(err)
	}

	other := claim(t, src, message.Position{}, 1)
	if _, err := src.Open(t.Context(), other); !errors.Is(err, errTopicShared) {
		t.Errorf("a second route: %v", err)
	}

	_ = r.Close()
	numbersOf(t, src, other, 5)
}

// Hazard: a request that was given up blocks its id forever, or its answer goes to a later one.
func TestARequestThatWasGivenUpLeavesNothingBehind(t *testing.T) {
	tp := mustOpen(t, t.Name(), 100)
	s := &sink{topic: tp, answerTimeout: time.Minute}
	p, _ := s.Prepare(t.Context(), connectors.Partition{})
	opened, err := p.Open(t.Context(), connectors.Claim{Gate: func() error { return nil }})
	if err != nil {
		t.Fatal(err)
	}

	w := opened.(connectors.ReplyWriter)
	defer w.Close()
	request := func(ctx context.Context, text string) (*message.Batch, error) {
		batch, replies := message.NewBatch(), message.NewBatch()
		batch.Append([]byte(text), 7, 8)
		return replies, w.WriteReply(ctx, batch, 0, 1, replies)
	}
	given, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := request(given, "given up"); err == nil {
		t.Error("a cancelled request succeeded")
	}

	src := &source{topic: tp, node: "n1"}
	r, err := src.Open(t.Context(), claim(t, src, message.Position{}, 1))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	go func() {
		for range 2 {
			batch, err := r.Read(context.WithoutCancel(t.Context()))
			if err != nil {
				return
			}

			answers := message.NewBatch()
			for i := range batch.Len() {
				answers.Append(append([]byte("re: "), batch.Payload(i)...), batch.Msg(i).Ordinal, 0)
			}

			r.(connectors.AnswerReader).Answer(answers)
			_ = r.Settle(context.Background(), batch.End)
			batch.Release()
		}
	}()
	replies, err := request(t.Context(), "second")
	if err != nil || replies.Len() != 1 || string(replies.Payload(0)) != "re: second" || replies.Msg(0).Ordinal != 7 {
		t.Errorf("%d replies, %v", replies.Len(), err)
	}
}

func TestFullTopicStopsTheWriterUntilSomethingIsRead(t *testing.T) {
	tp := mustOpen(t, t.Name(), 3)
	batch := message.NewBatch()
	for i := range 5 {
		batch.Append(payload(i), 0, 0)
	}

	s := &sink{topic: tp}
	p, _ := s.Prepare(t.Context(), connectors.Partition{})
	w, err := p.Open(t.Context(), connectors.Claim{Gate: func() error { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	done := make(chan error, 1)
	go func() { done <- w.(connectors.PlainWriter).Write(t.Context(), batch, 0, 5) }()
	src := &source{topic: tp, node: "n1"}
	r, err := src.Open(t.Context(), claim(t, src, message.Position{}, 1))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for got := 0; got < 5; {
		c, err := r.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		for i := range c.Len() {
			if string(c.Payload(i)) != string(payload(got)) {
				t.Fatalf("record %d is %.40s", got, c.Payload(i))
			}

			got++
		}

		c.Release()
	}

	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestKeysStayOnOnePartition(t *testing.T) {
	tp, err := nodeTopics.In(nil).open(t.Name(), 1000, 4)
	if err != nil {
		t.Fatal(err)
	}
	defer tp.close()
	batch := message.NewBatch()
	for i := range 400 {
		batch.Append(payload(i), 0, 0)
		batch.SetKey(fmt.Appendf(nil, "k%d", i%8))
		batch.AddMeta("n", fmt.Appendf(nil, "%d", i))
	}

	p, _ := (&sink{topic: tp}).Prepare(t.Context(), connectors.Partition{})
	w, _ := p.Open(t.Context(), connectors.Claim{Gate: func() error { return nil }})
	defer w.Close()
	if err := w.(connectors.PlainWriter).Write(t.Context(), batch, 0, 400); err != nil {
		t.Fatal(err)
	}

	home, total := map[string]int{}, 0
	for i, log := range tp.logs {
		var m delivery.Message[tag]
		for log.readNext(&m, false) {
			k := string(m.Key)
			if at, ok := home[k]; ok && at != i {
				t.Fatalf("key %s is on partitions %d and %d", k, at, i)
			}

			home[k] = i
			if n := m.Metadata[0].Value; !strings.HasPrefix(string(m.Payload), `{"n":`+n+`,`) {
				t.Fatalf("metadata %s beside payload %.20s", n, m.Payload)
			}

			total++
		}
	}

	if total != 400 {
		t.Fatalf("%d records, want 400", total)
	}

	if _, err := nodeTopics.In(nil).open(t.Name(), 1, 2); err == nil {
		t.Fatal("the other end may change the number of partitions")
	}
}

func TestConfig(t *testing.T) {
	for _, c := range []struct {
		config Config
		name   string
		faults int
	}{
		{Config{Topic: "a", Capacity: 1, Partitions: 1}, "a", 0},
		{Config{URL: "memory://a", Capacity: 1, Partitions: 1}, "a", 0},
		{Config{URL: "a", Topic: "a", Capacity: 1, Partitions: 1}, "a", 0},
		{Config{URL: "b", Topic: "a", Capacity: 1, Partitions: 1}, "", 1},
		{Config{URL: "ipc://a", Capacity: 1, Partitions: 1}, "", 0},
		{Config{URL: "ftp://a", Capacity: 0, Partitions: 0}, "", 3},
		{Config{Capacity: 1, Partitions: 1}, "", 1},
	} {
		name, _ := c.config.topicName()
		if errs := c.config.Validate(route.Input); len(errs) != c.faults || name != c.name {
			t.Errorf("%+v: name %q, faults %v", c.config, name, errs)
		}
	}
}

func TestGateClosedInTheMiddleOfAWriteStopsIt(t *testing.T) {
	tp := mustOpen(t, t.Name(), 2)
	batch := message.NewBatch()
	for i := range 4 {
		batch.Append(payload(i), 0, 0)
	}

	asked := 0
	gate := func() error {
		asked++
		if asked > 1 {
			return connectors.ErrGateClosed
		}

		return nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := tp.logs[0].append(ctx, batch, []int{0, 1, 2, 3}, nil, gate)
	if !errors.Is(err, connectors.ErrGateClosed) || tp.logs[0].next != 2 {
		t.Fatalf("%v with %d records", err, tp.logs[0].next)
	}
}
