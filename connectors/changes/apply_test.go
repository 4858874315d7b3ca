package changes_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/message"
)

func TestSettingsWithoutAnEffectAreRefused(t *testing.T) {
	id := []string{"id"}
	for want, c := range map[string]struct {
		settings changes.ApplySettings
		key      []string
	}{
		"<nil>":                 {changes.ApplySettings{OnDelete: "delete", OnTruncate: "delete"}, nil},
		"remove operation":      {changes.ApplySettings{Operation: "op"}, nil},
		"remove on_truncate":    {changes.ApplySettings{OnTruncate: "ignore"}, nil},
		"is required":           {changes.ApplySettings{OnDelete: "mark"}, id},
		"needs on_delete: mark": {changes.ApplySettings{DeletedColumn: "gone"}, id},
		"is part of key":        {changes.ApplySettings{OnDelete: "mark", DeletedColumn: "id"}, id},
	} {
		if got := fmt.Sprint(c.settings.CheckApply("key", c.key)); !strings.Contains(got, want) {
			t.Errorf("%+v: %s, want %s", c.settings, got, want)
		}
	}
}

// oldKeyOf returns the old key of the first message, such as "1,same", or the error.
func oldKeyOf(reader *changes.Reader, batch *message.Batch) string {
	edit, err := reader.Read(batch, 0)
	if err != nil {
		return err.Error()
	}

	values := []string{"old"}
	for _, old := range edit.OldKey {
		values = append(values, string(old.JSON))
	}

	return strings.Join(values, ",") + "."
}

func brokeredUpdate(payload, key, oldKey, names string) *message.Batch {
	batch := message.NewBatch()
	batch.Append([]byte(payload), 0, 1)
	batch.AddText("db.operation", "update")
	batch.AddText("db.key", key)
	batch.AddText("db.old_key", oldKey)
	batch.AddText("db.key_columns", names)
	return batch
}

func TestTheOldKeyIsFoundThroughABroker(t *testing.T) {
	for _, c := range []struct{ outputKey, payload, key, oldKey, names, want string }{
		{"id", `{"id":2,"n":2}`, "[2]", "[1]", "", "old,1."},
		{"order_id", `{"Order ID":"b"}`, `["b"]`, `["a"]`, "", `old,"a".`},
		{"shop id", `{"shop":7,"id":2}`, "[2]", "[1]", "", "old,,1."},
		{"b a", `{"a":2,"b":2}`, "[2,2]", "[1,2]", `["a","b"]`, "old,,1."},
		{"mail", `{"id":2,"mail":"m"}`, "[2]", "[1]", "", "old."},
		{"b a", `{"a":2,"b":2}`, "[2,2]", "[1,2]", "", "the value of both"},
		{"id", `{"id":"order-2"}`, "[2]", "[1]", "", "computed key"},
		{"id", `{"id":2}`, "[2]", "1", "", "must be JSON arrays"},
	} {
		reader := changes.NewReader(changes.ApplySettings{Operation: "db.operation"}, strings.Fields(c.outputKey), slog.New(slog.DiscardHandler))
		if got := oldKeyOf(reader, brokeredUpdate(c.payload, c.key, c.oldKey, c.names)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// Hazard: the new key of the source is also the value of the output's key, which didn't change.
func TestAKeyOfOneColumnIsNamedToo(t *testing.T) {
	reader := changes.NewReader(changes.ApplySettings{Operation: "db.operation"}, []string{"n"}, slog.New(slog.DiscardHandler))
	update := brokeredUpdate(`{"n":2,"id":2}`, "[2]", "[1]", string(changes.NameKeyColumns([]string{"id"})))

	if edit, err := reader.Read(update, 0); err != nil || edit.OldKey != nil {
		t.Errorf("got %s, want no old key", oldKeyOf(reader, update))
	}
}

func FuzzOldKey(f *testing.F) {
	f.Add(`{"a":2,"b":2}`, "[2,2]", "[1,2]", `["a","b"]`)
	f.Fuzz(func(_ *testing.T, payload, key, oldKey, names string) {
		reader := changes.NewReader(changes.ApplySettings{Operation: "db.operation"}, []string{"a", "b"}, slog.New(slog.DiscardHandler))
		oldKeyOf(reader, brokeredUpdate(payload, key, oldKey, names))
	})
}

func describedUpdate() *message.Batch {
	batch := message.NewBatch()
	batch.Append([]byte(`{"id":2,"mail":"m"}`), 0, 1)
	batch.Describe(&message.Table{Name: "users", Columns: []message.Column{{Name: "id"}, {Name: "mail"}, {Name: "big"}}, Key: []int{0}}, message.OpUpdate)
	return batch
}

func TestAComputedColumnBesidesTheSourceKeyMustFindTheOldRow(t *testing.T) {
	batch := describedUpdate()
	batch.NoteBefore(0, []byte("1"))
	edit, err := changes.NewReader(changes.ApplySettings{}, []string{"shop", "id"}, slog.New(slog.DiscardHandler)).Read(batch, 0)
	if err != nil || !edit.NeedsOldRow || edit.OldKey[0].JSON != nil || string(edit.OldKey[1].JSON) != "1" {
		t.Errorf("%+v, %v", edit, err)
	}
}

func TestAFieldThatWasComputedFromAMissingValueIsRefused(t *testing.T) {
	batch := describedUpdate()
	batch.NoteUnchanged(2)
	batch.NoteComputedWithout(0, 2)
	reader := changes.NewReader(changes.ApplySettings{}, []string{"id"}, slog.New(slog.DiscardHandler))
	if got := oldKeyOf(reader, batch); !strings.Contains(got, `computed from column "big"`) {
		t.Error(got)
	}
}

func TestAPartOfTheSourceKeyGetsOneWarning(t *testing.T) {
	batch := message.NewBatch()
	batch.Append([]byte(`{"shop":1,"id":2,"mail":"m"}`), 0, 1)
	batch.Describe(&message.Table{Name: "users", Columns: []message.Column{{Name: "shop"}, {Name: "id"}, {Name: "mail"}}, Key: []int{0, 1}}, message.OpInsert)

	for key, want := range map[string]int{"id": 1, "id shop": 0, "mail": 0, "id computed": 0, "": 0} {
		var log bytes.Buffer
		reader := changes.NewReader(changes.ApplySettings{}, strings.Fields(key), slog.New(slog.NewTextHandler(&log, nil)))
		oldKeyOf(reader, batch)
		oldKeyOf(reader.Clone(), batch)
		if n := strings.Count(log.String(), `lacks \"shop\" of the key of users`); n != want {
			t.Errorf("key %q: %d warnings: %s", key, n, &log)
		}
	}
}

func TestAKeyWithoutOldValuesGetsOneWarning(t *testing.T) {
	var log bytes.Buffer
	reader := changes.NewReader(changes.ApplySettings{}, []string{"mail"}, slog.New(slog.NewTextHandler(&log, nil)))
	oldKeyOf(reader, describedUpdate())
	oldKeyOf(reader.Clone(), describedUpdate())
	if n := strings.Count(log.String(), "column=mail"); n != 1 {
		t.Errorf("%d warnings: %s", n, &log)
	}
}
