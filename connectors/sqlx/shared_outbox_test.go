//go:build servers

package sqlx

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/outbox"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// testOutbox is one lane of an outbox.
type testOutbox struct {
	*outbox.Store
	t      *testing.T
	writer *outbox.IntakeWriter
	log    bytes.Buffer
}

func (o *testOutbox) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func openTestOutbox(t *testing.T, url, id string) *testOutbox {
	t.Helper()
	return openTestOutboxOn(t, "a", url, id)
}

func openTestOutboxOn(t *testing.T, node, url, id string) *testOutbox {
	t.Helper()
	spec := &route.Spec{Name: "orders", BatchSize: 10}
	settings := &route.Outbox{Identity: route.OutboxByMessageID, Intake: spec, Drainer: spec, ID: id}
	route.SetDefaults(&settings.OutboxSettings)
	settings.URL, settings.Table = url, "it's ? $1"

	o := &testOutbox{t: t}
	var err error
	o.Store, err = outbox.NewStore(settings, connectors.Site{Spec: spec, Env: connectors.Env{Node: node}})
	o.must(err)
	t.Cleanup(func() { _ = o.Close() })
	o.writer, err = connectors.OpenPlain[*outbox.IntakeWriter](t.Context(), outbox.IntakeSink{Store: o.Store}, o.claim(connectors.Partition{ID: "p"}, 1), "", "")
	o.must(err)
	return o
}

func (o *testOutbox) claim(partition connectors.Partition, epoch uint64) connectors.Claim {
	return connectors.Claim{
		Route: "orders", Partition: partition, Epoch: epoch, Spec: o.Intake, Budget: message.NewBudget(message.DefaultBudget),
		Gate: func() error { return nil }, Log: slog.New(slog.NewTextHandler(&o.log, nil)),
	}
}

func (o *testOutbox) write(ids ...string) {
	o.t.Helper()
	batch := message.NewBatch()
	for _, id := range ids {
		batch.Append([]byte(id), 0, 0)
		batch.AddText(route.MessageIDKey, id)
	}

	o.must(o.writer.Write(o.t.Context(), batch, 0, batch.Len()))
}

func (o *testOutbox) drain(epoch uint64) (connectors.Reader, error) {
	o.t.Helper()
	partitions, err := outbox.Source{Store: o.Store}.Partitions(o.t.Context())
	o.must(err)
	reader, err := outbox.Source{Store: o.Store}.Open(o.t.Context(), o.claim(partitions[0], epoch))
	if err == nil {
		o.t.Cleanup(func() { _ = reader.Close() })
	}

	return reader, err
}

func (o *testOutbox) expectBatch(reader connectors.Reader, want string) *message.Batch {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(o.t.Context(), outbox.Timeout)
	defer cancel()
	batch, err := reader.Read(ctx)
	o.must(err)

	var got []string
	for i := range batch.Len() {
		got = append(got, string(batch.Payload(i)))
	}

	if strings.Join(got, " ") != want {
		o.t.Fatalf("read %q, want %q", got, want)
	}

	return batch
}

func (o *testOutbox) expectDepth(want int64) {
	o.t.Helper()
	got, _, err := outbox.IntakeSink{Store: o.Store}.Depth(o.t.Context())
	if err != nil || got != want {
		o.t.Fatalf("%d messages wait, want %d: %v", got, want, err)
	}
}

func TestSharedOutbox(t *testing.T) {
	t.Parallel()
	for name, newURL := range map[string]func(t *testing.T) string{
		"SQLite":     func(t *testing.T) string { return "sqlite://" + filepath.Join(t.TempDir(), "o.db") + "?mode=rwc" },
		"PostgreSQL": func(t *testing.T) string { return harness.Postgres(t).NewDatabase(t) },
		"MariaDB":    func(t *testing.T) string { return harness.MariaDB(t).URL(harness.MariaDB(t).NewDatabase(t)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := newURL(t)
			t.Run("fence", func(t *testing.T) { testOutboxFence(openTestOutbox(t, url, "fence")) })
			t.Run("late row", func(t *testing.T) { testOutboxLateRow(openTestOutbox(t, url, "late")) })
			t.Run("bytes", func(t *testing.T) { testOutboxBytes(openTestOutbox(t, url, "bytes")) })
			t.Run("generated", func(t *testing.T) { testOutboxGenerated(t, url) })
			t.Run("retention", func(t *testing.T) { testOutboxRetention(openTestOutbox(t, url, "retention")) })
			t.Run("stranded", func(t *testing.T) { testOutboxStranded(t, url) })
		})
	}
}

func testOutboxFence(o *testOutbox) {
	o.write("a", "b", "a")
	former, err := o.drain(1)
	o.must(err)
	sent := o.expectBatch(former, "a b")
	current, err := o.drain(2)
	o.must(err)

	settled := former.Settle(o.t.Context(), sent.End)
	o.expectDepth(2)
	_, read := former.Read(o.t.Context())
	_, opened := o.drain(1)
	for _, err := range []error{settled, read, opened} {
		if !errors.Is(err, checkpoint.ErrFenced) {
			o.t.Errorf("a former drainer got %v", err)
		}
	}

	o.must(current.Settle(o.t.Context(), o.expectBatch(current, "a b").End))
	o.expectDepth(0)
}

// A row becomes visible after one with a higher id was sent.
func testOutboxLateRow(o *testOutbox) {
	o.write("late", "early")
	first, err := o.Number(o.t.Context(), "SELECT min(id)"+o.WaitingIn(), o.writer.Lane)
	o.must(err)
	move := func(lane string) {
		_, err := o.Exec(o.t.Context(), fmt.Sprintf("UPDATE %s SET lane = '%s' WHERE id = %d", o.Messages, lane, first))
		o.must(err)
	}

	move("hidden")
	reader, err := o.drain(1)
	o.must(err)
	o.expectBatch(reader, "early")
	move(o.writer.Lane)
	o.must(reader.Settle(o.t.Context(), o.expectBatch(reader, "late").End))
	o.expectDepth(0)
}

func testOutboxBytes(o *testOutbox) {
	const text = "\x00\xff'\\"
	batch := message.NewBatch()
	batch.Append([]byte(text), 0, 0)
	batch.SetKey([]byte(text))
	batch.AddText(text, text)
	batch.AddText(route.SourcePrefix+"topic", "in")
	batch.Append(nil, 0, 0)
	batch.SetKey([]byte{})
	batch.Append(make([]byte, 101), 0, 0)
	batch.Append(nil, 0, 0)

	o.writer.MaxRow = 100
	if rows, ok := errors.AsType[*connectors.RowsError](o.writer.Write(o.t.Context(), batch, 0, batch.Len())); !ok || len(rows.Rows) != 1 || rows.Rows[0].Index != 2 {
		o.t.Errorf("refused %v, want the large message", rows)
	}

	reader, err := o.drain(1)
	o.must(err)
	got := o.expectBatch(reader, text+"  ")
	value, _ := got.Meta(0, text)
	topic, _ := got.Meta(0, route.SourcePrefix+"topic")
	if string(got.Key(0)) != text || string(value) != text || string(topic) != "in" || got.Key(1) == nil || got.Key(2) != nil {
		o.t.Errorf("keys %#v, %#v and %#v; metadata %q and %q", got.Key(0), got.Key(1), got.Key(2), value, topic)
	}

	o.must(reader.Settle(o.t.Context(), got.End))
}

// Messages of many sizes arrive unchanged and in order. The ids of their rows have gaps, with rows of another lane.
func testOutboxGenerated(t *testing.T, url string) {
	t.Helper()
	o, other := openTestOutbox(t, url, "generated"), openTestOutbox(t, url, "other")
	o.Intake.BatchSize = 70

	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	noise := func(size int) []byte {
		data := make([]byte, size)
		_, _ = source.Read(data)
		return data
	}

	want, largeSizes := message.NewBatch(), map[int]int{100: 1 << 20, 110: 1 << 20, 120: 1<<21 - 1000, 130: 1 << 21}
	for i := range 800 {
		want.Append(noise(largeSizes[i]+random.IntN(3)*random.IntN(100)), 0, 0)
		want.SetKey(noise(random.IntN(5)))
		want.AddMeta("noise", noise(random.IntN(200)))
		want.AddText(route.MessageIDKey, fmt.Sprint(i))
	}

	cuts := []int{0, 1, 40, 43, 400, 450, 800}
	for n, end := range cuts[1:] {
		o.must(o.writer.Write(t.Context(), want, cuts[n], end))
		other.write(fmt.Sprint(n))
	}

	// A message has the same id alone and among others.
	o.must(o.writer.Write(t.Context(), want, 0, 2))
	o.must(o.writer.Write(t.Context(), want, 700, 701))
	o.expectDepth(800)

	describe := func(batch *message.Batch, i int) [3]string {
		value, _ := batch.Meta(i, "noise")
		return [3]string{string(batch.Key(i)), string(value), string(batch.Payload(i))}
	}

	reader, err := o.drain(1)
	o.must(err)
	for next := 0; next < want.Len(); {
		got, err := reader.Read(t.Context())
		o.must(err)
		for i := range got.Len() {
			if describe(got, i) != describe(want, next+i) {
				t.Fatalf("message %d has changed", next+i)
			}
		}

		next += got.Len()
		o.must(reader.Settle(t.Context(), got.End))
		got.Release()
	}

	o.expectDepth(0)
	other.expectDepth(int64(len(cuts) - 1))
}

func TestSharedOutboxJoinsBatchesOnlyUpToItsDepth(t *testing.T) {
	t.Parallel()
	o := openTestOutbox(t, "sqlite://"+filepath.Join(t.TempDir(), "o.db")+"?mode=rwc", "id")
	o.MaxDepth = 500

	for _, step := range []struct{ written, want int }{{10, 0}, {300, 190}, {300, 0}} {
		o.write(make([]string, step.written)...)
		if got := o.writer.BulkRows(); got != step.want {
			t.Errorf("joins %d rows after a write of %d, want %d", got, step.written, step.want)
		}
	}
}

func testOutboxRetention(o *testOutbox) {
	o.write("old", "recent")
	reader, err := o.drain(1)
	o.must(err)
	first, err := o.Number(o.t.Context(), "SELECT min(id)"+o.WaitingIn(), o.writer.Lane)
	o.must(err)
	o.must(reader.Settle(o.t.Context(), o.expectBatch(reader, "old recent").End))
	_, err = o.Exec(o.t.Context(), fmt.Sprintf("UPDATE %s SET completed_at = completed_at - %d WHERE id = %d", o.Messages, o.Retention.Milliseconds()+1, first))
	o.must(err)

	o.write("waiting")
	reader, err = o.drain(2)
	o.must(err)
	o.expectBatch(reader, "waiting")
	o.write("recent", "old", "waiting")
	o.must(reader.Settle(o.t.Context(), o.expectBatch(reader, "old").End))
}

// A route that was created again doesn't send the messages of the former one, but says how it can.
func testOutboxStranded(t *testing.T, url string) {
	t.Helper()
	former := openTestOutbox(t, url, "former")
	former.write("a")
	o := openTestOutbox(t, url, "next")
	o.expectDepth(0)
	if !strings.Contains(o.log.String(), fmt.Sprintf("SET lane = '%s' WHERE lane = '%s'", o.writer.Lane, former.writer.Lane)) {
		t.Errorf("log: %s", &o.log)
	}

	o.must(outbox.IntakeSink{Store: o.Store}.Discard(t.Context()))
	former.expectDepth(1)
}

func TestSharedOutboxInOneFileHasADrainerForEachNode(t *testing.T) {
	t.Parallel()
	url := "sqlite://" + filepath.Join(t.TempDir(), "o.db") + "?mode=rwc"
	nodes := map[string]*testOutbox{"a": openTestOutboxOn(t, "a", url, "id"), "b": openTestOutboxOn(t, "b", url, "id")}
	for name, o := range nodes {
		o.write(name)
	}

	for name, o := range nodes {
		if partitions, err := (outbox.Source{Store: o.Store}).Partitions(t.Context()); err != nil || len(partitions) != 1 {
			t.Fatalf("node %s lists %v: %v", name, partitions, err)
		}

		reader, err := o.drain(1)
		o.must(err)
		o.expectBatch(reader, name)
	}
}
