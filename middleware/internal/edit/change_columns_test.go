package edit_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

var loggedTable = &message.Table{Name: "books", Key: []int{0}, Columns: []message.Column{{Name: "id"}, {Name: "body"}}}

func addVersioned(b *message.Batch, op message.Op, payload string) {
	b.Append([]byte(payload), 0, 1)
	b.Describe(loggedTable, op)
	b.AddText(route.VersionKey, "7")
}

func TestChangeColumnsMakeARowOfEachChange(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		op       message.Op
		in, want string
		note     func(*message.Batch)
	}{
		{message.OpRead, `{"id":1}`, `{"id":1,"_operation":"read","_version":7}`, nil},
		{message.OpTruncate, ``, `{"id":null,"body":null,"_operation":"truncate","_version":7}`, nil},
		{
			message.OpUpdate, `{"id":2}`, `{"id":1,"_operation":"delete","_version":7} {"id":2,"_operation":"update","_version":7}`,
			func(b *message.Batch) { b.NoteBefore(0, []byte("1")) },
		},
		{message.OpUpdate, `{"id":1}`, `bad: change_columns: the update lacks`, func(b *message.Batch) { b.NoteUnchanged(1) }},
		{message.OpRead, `{"id":1}`, `bad: change_columns: the record isn't`, func(b *message.Batch) { b.AddText("mysql.operation", "delete") }},
		{
			message.OpUpdate, `{"a":{"id":2}}`, `bad: change_columns: the update changed the key`,
			func(b *message.Batch) { b.NoteBefore(0, []byte("1")); b.SetTable(0, loggedTable.Project(nil)) },
		},
		{message.OpInsert, `{"_version":1}`, `bad: change_columns: the row already has`, nil},
	} {
		b := message.NewBatch()
		if addVersioned(b, c.op, c.in); c.note != nil {
			c.note(b)
		}

		if got := open(t, "change_columns").result(b); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s %s: got %s, want %s", c.op, c.in, got, c.want)
		}
	}
}

func TestChangeColumnsAllocateNothing(t *testing.T) {
	steps, b, before := open(t, "change_columns"), message.NewBatch(), []byte("1")
	equal(t, "allocations", testing.AllocsPerRun(100, func() {
		b.Clear()
		addVersioned(b, message.OpUpdate, `{"id":2}`)
		b.NoteBefore(0, before)
		steps.run(b)
	}), 0)
}
