package message_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/mqbridge/mqb/message"
)

func newTable(name string) *message.Table {
	return &message.Table{Name: name, Key: []int{0}, Columns: []message.Column{
		{Name: "id", Type: message.TypeInt}, {Name: "photo", Type: message.TypeBytes}, {Name: "doc", Type: message.TypeJSON},
	}}
}

func describe(row message.Row) string {
	if row.Table == nil {
		return "- " + row.Op.String()
	}

	text := row.Table.Name + " " + row.Op.String()
	for i, column := range row.Table.Columns {
		text += " " + column.Name
		if before, ok := row.Before(i); ok {
			text += "<" + string(before)
		}

		if row.IsUnchanged(i) {
			text += "="
		}

		if row.IsJSONNull(i) {
			text += "~"
		}
	}

	return text
}

// randomRows returns a batch in which each payload is the description of its own row.
func randomRows(random *rand.Rand, tables []*message.Table) *message.Batch {
	batch := message.NewBatch()
	if random.IntN(2) == 0 {
		batch.DescribeAll(tables[random.IntN(len(tables))])
	}

	for n := range random.Int64N(6) {
		batch.Append(nil, n, n+1)
		if table := tables[random.IntN(len(tables))]; random.IntN(2) == 0 && table != nil {
			batch.Describe(table, message.Op(random.IntN(4)))
			batch.NoteBefore(0, strconv.AppendInt(nil, random.Int64N(1000), 10))
			batch.NoteUnchanged(1 + random.IntN(2))
		}
	}

	var texts []string
	for i := range batch.Len() {
		texts = append(texts, describe(batch.Row(i)))
	}

	batch.RewriteDescribed(nil, func(dst []byte, i int) []byte { return append(dst, texts[i]...) })
	return batch
}

func TestARowStaysWithItsMessage(t *testing.T) {
	t.Parallel()
	tables := []*message.Table{nil, newTable("a"), newTable("b")}
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 1))
		batch := randomRows(random, tables)
		for range 6 {
			switch other := randomRows(random, tables); random.IntN(6) {
			case 0:
				batch.Keep(func(int) bool { return random.IntN(3) > 0 })
			case 1:
				batch.Join(other)
			case 2:
				batch.AppendAll(other)
			case 3:
				batch.Exchange(other)
			case 4:
				batch.Truncate(random.IntN(batch.Len() + 1))
			default:
				batch.CutBefore(random.IntN(batch.Len() + 1))
			}

			for i := range batch.Len() {
				if got := describe(batch.Row(i)); got != string(batch.Payload(i)) {
					t.Fatalf("seed %d: message %d is %q, and its row %q", seed, i, batch.Payload(i), got)
				}
			}
		}

		if batch.Clear(); batch.HasRows() {
			t.Fatalf("seed %d: a cleared batch has rows", seed)
		}
	}
}

func updateOf(table *message.Table, batch *message.Batch) {
	batch.Append([]byte(`{"id":2,"doc":null}`), 0, 1)
	batch.Describe(table, message.OpUpdate)
	batch.NoteBefore(0, []byte("1"))
	batch.NoteUnchanged(1)
	batch.NoteJSONNull(2)
}

func TestAnEditRemovesTheColumnsThatItChanges(t *testing.T) {
	t.Parallel()
	for payload, want := range map[string]string{
		`{"doc":null, "new":1, "id":2}`:      "a update id<1 photo= doc~ [0]",
		`{"id":2,"doc":null,"photo":"none"}`: "a update id<1 photo= doc~ [0]",
		`{"id":"2","doc":null}`:              "a update photo= doc~ []",
		`{"id":2}`:                           "a update id<1 photo= [0]",
		"\x1f\x8b":                           "a update []",
	} {
		set, rewritten := message.NewBatch(), message.NewBatch()
		updateOf(newTable("a"), set)
		updateOf(newTable("a"), rewritten)
		set.SetPayload(0, []byte(payload))
		rewritten.Rewrite(nil, func(dst []byte, _ int) []byte { return append(dst, payload...) })

		for _, row := range []message.Row{set.Row(0), rewritten.Row(0)} {
			if got := fmt.Sprint(describe(row), " ", row.Table.Key); got != want || !row.KeyChanged() {
				t.Errorf("%q: got %q, want %q; key changed: %v", payload, got, want, row.KeyChanged())
			}
		}
	}
}

func TestAProjectionKeepsTheNotesOfItsColumns(t *testing.T) {
	t.Parallel()
	batch := message.NewBatch()
	updateOf(newTable("a"), batch)
	once := batch.Row(0).Table.Project([]message.Field{{Name: "picture", From: 1}, {Name: "n", From: 0}})
	twice := once.Project([]message.Field{{Name: "number", From: 1}, {Name: "image", From: 0}, {Name: "copy", From: 0}})
	batch.SetTable(0, twice)

	if got, want := describe(batch.Row(0)), "a update number<1 image= copy="; got != want || !slices.Equal(twice.Key, []int{0}) {
		t.Errorf("got %q with the key %v, want %q", got, twice.Key, want)
	}
}

func TestDescribingRowsAllocatesNothing(t *testing.T) {
	table, batch, edited := newTable("a"), message.NewBatch(), []byte(`{"id":3,"doc":null}`)
	allocations := testing.AllocsPerRun(20, func() {
		batch.Clear()
		for i := range 100 {
			updateOf(table, batch)
			batch.SetPayload(i, edited)
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations for 100 rows", allocations)
	}
}
