package edit_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// scriptStep returns a step whose function has these lines.
func scriptStep(lines ...string) string {
	return fmt.Sprintf("script: %q", "def process(msg):\n    "+strings.Join(lines, "\n    "))
}

func TestScriptChangesDropsAndSplits(t *testing.T) {
	t.Parallel()
	check(t, nil, []example{
		{scriptStep(`return msg`), "{\n\"a\": 1.50}", `{"a": 1.50}`},
		{scriptStep(`msg.text += "\nb"`, `return msg`), "a", "a\nb"},
		{scriptStep(`return {"was": msg.text}`), "", `{"was":""}`},
		{scriptStep(`return [{"n": n} for n in msg.payload]`), `[1,2]`, `{"n":1} {"n":2}`},
		{scriptStep(`x = 1`, `return msg.payload["b"]`), `{"a":"s3cret"}`, "bad: script: line 3: "},
		{`script: {name: x.star, code: "def process(msg): fail()"}`, `1`, "bad: script: x.star: line 1: "},
		{`script: {params: {p: v}, code: "def process(msg): return dict(params)"}`, `1`, `{"p":"v"}`},
		{scriptStep(`return {"n": len(msg.text * (8 << 20))}`), `x`, `{"n":8388608}`},
		{`script: {max_bytes: 4MiB, code: "def process(msg): return {'n': len(msg.text * (8 << 20))}"}`, `x`, "bad: max_bytes"},
		{`script: {max_steps: 50, code: "def process(msg): return [{} for i in range(100)]"}`, `1`, "bad: max_steps"},
		{`script: "BIG = 'x' * (8 << 20)\ndef process(msg): return {'n': len(BIG)}"`, `1`, `{"n":8388608}`},
	})

	b := batchOf(`[1,2,3]`, `[]`, `4`, `[5]`)
	equal(t, "index of the bad record", open(t, scriptStep(`return [{"n": n} for n in msg.payload]`)).run(b)[0].Index, 3)
	equal(t, "neighbors", payloads(b), `{"n":1} {"n":2} {"n":3} 4 {"n":5}`)
	equal(t, "filtered", b.Filtered, 1)
	equal(t, "ordinal", b.Msg(4).Ordinal, 3)
}

func labeled(payload string) *message.Batch {
	b := batchOf(payload)
	b.SetKey([]byte("k"))
	for _, pair := range [][2]string{{route.IDKey, "order"}, {route.MessageIDKey, "m"}, {route.InboxKey, "in"}, {"Idempotency-Key", "i"}, {"h", "1"}, {"h", "2"}} {
		b.AddText(pair[0], pair[1])
	}

	return b
}

func TestScriptGivesPartsTheIDsOfSplit(t *testing.T) {
	t.Parallel()
	want := labeled(`[[{},{}],[{},{}]]`)
	open(t, "split; split").run(want)

	for _, first := range []string{"pass", "msg.meta.get('h')"} {
		got, step := labeled(`[[{},{}],[{},{}]]`), scriptStep(first, `return [msg.copy(payload=p) for p in msg.payload]`)
		equal(t, "payloads", open(t, step+"; "+step).result(got), payloads(want))
		for i := range want.Len() {
			gotLabels, wantLabels := strings.Fields(labels(got, i)), strings.Fields(labels(want, i))
			slices.Sort(gotLabels)
			slices.Sort(wantLabels)
			equal(t, first, strings.Join(gotLabels, " "), strings.Join(wantLabels, " "))
		}
	}
}

func TestScriptCannotHarmTheMetadataOfMQB(t *testing.T) {
	t.Parallel()
	const own = "mqb.id=order mq_bridge.message_id=m mqb.src.inbox_key=in"
	for line, want := range map[string]string{
		`pass`:                           "key=k " + own + " Idempotency-Key=i h=1 h=2",
		`msg.meta = {}`:                  "key=k " + own,
		`msg.key = "new"`:                "key=new " + own + " Idempotency-Key=i h=1 h=2",
		`msg.meta["h"] = "3"`:            "key=k " + own + " Idempotency-Key=i h=3",
		`msg.meta["mqb.id"] = ""`:        `script: meta["mqb.id"] can't be set`,
		`msg.meta["mqb.src.part"] = "1"`: `script: meta["mqb.src.part"] can't be set`,
	} {
		b := labeled(`{}`)
		if bad := open(t, scriptStep(line, "return msg")).run(b); bad != nil {
			equal(t, line, strings.Split(bad[0].Err.Error(), ",")[0], want)
		} else {
			equal(t, line, labels(b, 0), want)
		}
	}
}

func TestScriptNeverSeesTombstonesAndTruncates(t *testing.T) {
	t.Parallel()
	b, c := batchOf("{}", ""), open(t, scriptStep(`msg.key = "new"`, `return []`))
	b.SetRow(0, message.Row{Table: &message.Table{}, Op: message.OpTruncate})
	b.SetKey([]byte("k"))
	b.AddText(message.TombstoneKey, "true")

	equal(t, "payloads", c.result(b), "{} ")
	equal(t, "tombstone", labels(b, 1), "key=k mqb.kafka.tombstone=true")
	equal(t, "warning", strings.Contains(c.log.String(), "a tombstone keeps its key"), true)
}

func TestScriptDescribesOnlyWhatItHasLeftAlone(t *testing.T) {
	t.Parallel()
	table := &message.Table{System: message.SystemPostgres, Key: []int{0}, FullBefore: true, Columns: []message.Column{
		{Name: "id", Type: message.TypeInt}, {Name: "mail", Type: message.TypeText}, {Name: "gone"}, {Name: "doc", Type: message.TypeJSON}, {Name: "large"},
	}}
	b := batchOf(`{"id":1,"mail":"s3cret","gone":2,"doc":null}`)
	b.Describe(table, message.OpUpdate)
	b.NoteBefore(1, []byte(`"s3cret0"`))
	b.NoteOldDocument([]byte(`{"mail":"s3cret0"}`))
	b.NoteOriginal(bsoncore.NewDocumentBuilder().AppendInt64("id", 1).AppendString("mail", "s3cret").Build())
	b.NoteJSONNull(3)
	b.NoteUnchanged(4)

	step := scriptStep(`msg.payload["mail"] = 5`, `msg.payload["new"] = msg.payload.pop("gone")`, `return msg`)
	equal(t, "payload", open(t, step).result(b), `{"id":1,"mail":5,"doc":null,"new":2}`)

	row := b.Row(0)
	equal(t, "columns", fmt.Sprint(lists.Map(row.Table.Columns, func(c message.Column) string { return c.Name + " " + c.Type.String() })), "[id integer doc json large unknown]")
	equal(t, "key", len(row.Table.Key), 0)
	equal(t, "notes", fmt.Sprint(row.Op, row.IsJSONNull(1), row.IsUnchanged(2), row.LacksBefore()), "update true true true")
	equal(t, "original", bsoncore.Document(row.Original()).String(), `{"id": {"$numberLong":"1"}}`)
	equal(t, "a hidden value", strings.Contains(fmt.Sprint(row), strings.Trim(fmt.Sprint([]byte("s3cret")), "[]")), false)
}

func TestAnInterruptedScriptGivesNoVerdict(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	b := batchOf("1")
	err := open(t, scriptStep(`for i in range(1 << 40): pass`)).steps[0].Process(ctx, b)
	if !errors.Is(err, context.Canceled) || errors.As(err, new(*connectors.RowsError)) || payloads(b) != "1" {
		t.Errorf("got %v and %s", err, payloads(b))
	}
}

func TestScriptTracesAKeyToAllThatItCanRead(t *testing.T) {
	t.Parallel()
	const kept = "{metadata ${message:key}} {payload }"
	for line, want := range map[string]string{
		`pass`:                       "[" + kept + "]",
		`msg.meta["a"] = "b"`:        "[" + kept + "]",
		`msg.key = str(msg.time)`:    "[" + kept + " {metadata ${message:time}}]",
		`msg.key += "a"`:             "[" + kept + " {metadata ${message:key}}]",
		`msg.key = msg.meta["file"]`: "[" + kept + " {metadata }]",
	} {
		spec, err := decode(scriptStep(line, "return msg"))
		must(t, err)

		from, _ := spec.Input.Middlewares[0].Config.(route.KeyTracer).TraceKey(route.MessageKey())
		equal(t, line, fmt.Sprint(from), want)
	}
}
