package expr

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
)

func changeOf(op message.Op, fullBefore bool, payload string, note func(*message.Batch)) *message.Batch {
	b := message.NewBatch()
	b.Append([]byte(payload), 0, 1)
	b.Describe(&message.Table{Columns: []message.Column{{Name: "id"}, {Name: "n"}, {Name: "text"}}, Key: []int{0}, FullBefore: fullBefore}, op)

	if note != nil {
		note(b)
	}

	return b
}

func TestAnUnknownOldValueIsMissing(t *testing.T) {
	t.Parallel()
	const row = `{"id":1,"n":2,"text":"new"}`
	long := `"` + strings.Repeat("x", message.MaxBefore) + `"`
	old := func(column int, value string) func(*message.Batch) {
		return func(b *message.Batch) { b.NoteBefore(column, []byte(value)) }
	}

	for name, c := range map[string]struct {
		change        *message.Batch
		before, after string
	}{
		"copied":           {changeOf(message.OpRead, true, row, nil), "", row},
		"insert":           {changeOf(message.OpInsert, true, row, nil), "", row},
		"truncate":         {changeOf(message.OpTruncate, true, `{}`, nil), "", ""},
		"update":           {changeOf(message.OpUpdate, true, row, old(1, "null")), `{"id":1,"n":null,"text":"new"}`, row},
		"long value":       {changeOf(message.OpUpdate, true, row, old(2, long)), `{"id":1,"n":2,"text":` + long + `}`, row},
		"too long a value": {changeOf(message.OpUpdate, true, row, old(2, strings.Repeat("1", 17<<20))), `{"id":1}`, row},
		"only the key":     {changeOf(message.OpUpdate, false, row, nil), `{"id":1}`, row},
		"changed key":      {changeOf(message.OpUpdate, false, row, old(0, "7")), `{"id":7}`, row},
		"a step's default": {changeOf(message.OpUpdate, true, row, func(b *message.Batch) { b.NoteUnchanged(2) }), `{"id":1,"n":2}`, row},
		"a step's field":   {changeOf(message.OpUpdate, true, `{"id":1,"sum":3}`, nil), `{"id":1}`, `{"id":1,"sum":3}`},
		"delete":           {changeOf(message.OpDelete, true, row, nil), row, ""},
		"delete by key":    {changeOf(message.OpDelete, false, `{"id":1,"n":null,"text":null}`, nil), `{"id":1}`, ""},
		"document":         {changeOf(message.OpUpdate, false, row, func(b *message.Batch) { b.NoteOldDocument([]byte(`{"a":1}`)) }), `{"a":1}`, row},
		"no row":           {keyedBatch(), "", ""},
	} {
		for text, want := range map[string]string{"${message:before}": c.before, "${message:after}": c.after} {
			template, err := CompileTemplate(text)
			if err != nil {
				t.Fatal(err)
			}

			if got, ok := template.Append(nil, c.change, 0, RenderOptions{}); string(got) != want || ok != (want != "") {
				t.Errorf("%s: %s is %.100s, %v, want %.100s", name, text, got, ok, want)
			}
		}
	}
}

func TestExpressionsReadTheOldRow(t *testing.T) {
	t.Parallel()
	b := changeOf(message.OpUpdate, true, `{"id":1,"n":2,"text":"a"}`, func(b *message.Batch) { b.NoteBefore(1, []byte("5")) })

	for text, want := range map[string]string{
		"${message:before.n} - n":                         "3",
		"${message:before}.n":                             "5",
		"${message:before.text} == text":                  "true",
		"${message:before.none} ?? 0":                     "0",
		"`was ${message:before.n}`":                       `"was 5"`,
		"{old: ${message:before}, new: ${message:after}}": `{"old":{"id":1,"n":5,"text":"a"},"new":{"id":1,"n":2,"text":"a"}}`,
	} {
		expression, err := CompileExpression(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}

		if got, err := expression.Append(nil, b.Payload(0), b, 0); string(got) != want {
			t.Errorf("%s: %s, %v, want %s", text, got, err, want)
		}
	}

	filter, err := CompileFilter("${message:before.n} > n and ${message:before.text} == text")
	if err != nil {
		t.Fatal(err)
	}

	if ok, err := filter.Match(b, 0); !ok {
		t.Errorf("the filter doesn't match: %v", err)
	}

	for _, text := range []string{"${message:before.}", "${message:after.n}", "${message:beforehand}"} {
		_, templateErr := CompileTemplate(text)
		if _, err := CompileExpression(text); err == nil || templateErr == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}
