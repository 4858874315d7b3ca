package middleware_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

func outboxTable(name string) *message.Table {
	return &message.Table{Schema: "sales", Name: name, Columns: []message.Column{
		{Name: "id", Type: message.TypeInt}, {Name: "extra", Type: message.TypeJSON}, {Name: "payload", Type: message.TypeBytes, Spelling: message.SpellingBase64},
	}}
}

func addChange(b *message.Batch, table *message.Table, op message.Op, row string) {
	b.Append([]byte(row), int64(b.Read), int64(b.Read)+1)
	b.Describe(table, op)
	b.AddText("postgres.table", table.Name)
	b.Read++
}

func TestOutboxKeepsABadRowWhole(t *testing.T) {
	table := outboxTable("outbox")
	rows := []string{`{"id":1,"extra":{"a":"é\n"},"payload":"aGk="}`, `{"id":2,"extra":[],"payload":""}`, `{"id":3,"extra":{"mqb.id":"x"},"payload":""}`}
	for onError, want := range map[string]string{
		"drop": "1 filtered: row 1: outbox: column extra is not a JSON object; row 2: outbox: column extra: the header name \"mqb.id\" is reserved for mqb",
		"stop": "0 filtered: row 1: outbox: column extra is not a JSON object",
	} {
		b := message.NewBatch()
		for _, row := range rows {
			addChange(b, table, message.OpInsert, row)
		}

		addChange(b, table, message.OpDelete, `{"id":1}`)
		err := build(t, "outbox: {table: sales.outbox, headers_column: extra}", onError).Process(t.Context(), b)
		_, causes, _ := strings.Cut(fmt.Sprint(err), "refused: ")
		if got := fmt.Sprintf("%d filtered: %s", b.Filtered, causes); got != want {
			t.Errorf("%s: got %s\nwant %s", onError, got, want)
		}

		id, _ := b.Meta(0, "id")
		extra, _ := b.Meta(0, "a")
		if got := fmt.Sprintf("%s %s %s %d %s", b.Payload(0), id, extra, b.MetaLen(0), b.Payload(1)); got != "hi 1 é\n 2 "+rows[1] {
			t.Errorf("%s: got %q", onError, got)
		}
	}
}

func TestOutboxDoesNotSkipEventsSilently(t *testing.T) {
	partition := outboxTable("outbox_2026")
	partition.IsPartition = true
	for _, c := range []struct {
		config, want string
		table        *message.Table
		stops        bool
	}{
		{"{}", "table is missing", outboxTable("outbox"), true},
		{"{table: outbox}", "publish_via_partition_root", partition, true},
		{"{table: other.outbox}", "skipped=sales.outbox", outboxTable("outbox"), false},
	} {
		var log strings.Builder
		m, err := stageOn(t, "input", "outbox: "+c.config, "drop").Open(t.Context(), connectors.Claim{Log: slog.New(slog.NewTextHandler(&log, nil))})
		b := message.NewBatch()
		addChange(b, c.table, message.OpInsert, `{"id":1,"extra":null,"payload":""}`)
		err = errors.Join(err, m.Process(t.Context(), b))
		if stops := err != nil && connectors.Classify(err) == connectors.ClassPermanent; stops != c.stops || !strings.Contains(fmt.Sprint(err, log.String()), c.want) {
			t.Errorf("%s: got %v %s, want %s", c.config, err, &log, c.want)
		}
	}
}

func TestOutboxAllocatesNothing(t *testing.T) {
	m, rows, b := build(t, "outbox: {table: outbox, key: id, headers_column: extra}", "stop"), message.NewBatch(), message.NewBatch()
	table := outboxTable("outbox")
	for range 100 {
		addChange(rows, table, message.OpInsert, `{"id":1,"extra":{"a header with a name of more than 32 bytes":"\n"},"payload":"aGk="}`)
	}

	allocations := testing.AllocsPerRun(50, func() {
		b.Clear()
		b.AppendAll(rows)
		if err := m.Process(t.Context(), b); err != nil || b.Len() != 100 {
			t.Fatal(b.Len(), err)
		}
	})
	if allocations > 1 {
		t.Errorf("%v allocations for 100 rows", allocations)
	}
}
