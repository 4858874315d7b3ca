package avro

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
)

var (
	paid, refunded = recordOf("shop.Paid", `id "int"`), recordOf("shop.Refunded", `id "int"`)
	events         = unionOf(paid, refunded)
)

func unionOf(branches ...string) string { return "[" + strings.Join(branches, ",") + "]" }

// decodeNoted returns a batch with the decoded message.
func decodeNoted(t testing.TB, codec typed.Codec, data string) *message.Batch {
	t.Helper()
	payload, err := codec.Decode(nil, []byte(data))
	if err != nil {
		t.Fatal(err)
	}

	batch := message.NewBatch()
	batch.Append(payload, 0, 0)
	batch.DescribeAll(codec.Table())
	typed.Branches{Batch: batch}.NoteFrom(codec)

	return batch
}

func encodeNoted(codec typed.Codec, batch *message.Batch) ([]byte, error) {
	typed.Branches{Batch: batch}.Apply(codec)
	return codec.Encode(nil, batch.Payload(0), batch.Row(0))
}

func TestEachBranchReturns(t *testing.T) {
	for union, values := range map[string][2]string{
		events: {"\x0e", "\x0e"},
		unionOf(paid, recordOf("old.Paid", `id "int"`)):                        {"\x0e", "\x0e"},
		unionOf(paid, `{"type":"map","values":"int"}`):                         {"\x0e", "\x02\x04id\x0e\x00"},
		unionOf(color, `"string"`):                                             {"\x00", "\x06RED"},
		unionOf(color, strings.Replace(color, "Color", "Team", 1)):             {"\x00", "\x00"},
		`["string","bytes"]`:                                                   {"\x08YQ==", "\x02a"},
		`["bytes",{"type":"fixed","name":"F","size":1}]`:                       {"\x02a", "a"},
		`["int","long"]`:                                                       {"\x0e", "\x0e"},
		`["float","double"]`:                                                   {"\x00\x00\x00\x00", "\x00\x00\x00\x00\x00\x00\x00\x00"},
		`["string","float"]`:                                                   {"\x10Infinity", "\x00\x00\x80\x7f"},
		unionOf(logical("int", "date"), `"string"`):                            {"\x00", "\x141970-01-01"},
		unionOf(logical("int", "time-millis"), logical("long", "time-micros")): {long(1), long(1000)},
	} {
		first, second := "\x00"+values[0], "\x02"+values[1]
		for _, test := range [][2]string{
			{union, first},
			{union, second},
			{recordOf("R", "a "+recordOf("I", "b "+union)), second},
			{arrayOf(union), "\x06" + second + first + second + "\x00"},
			{`{"type":"map","values":` + union + "}", "\x04\x02a" + second + "\x02b" + first + "\x00"},
			{recordOf("R", "a "+union, `next ["null","R"]`), strings.Repeat(first+"\x02"+second+"\x02", 40) + second + "\x00"},
		} {
			checkBranchesReturn(t, test[0], test[1])
		}
	}
}

func checkBranchesReturn(t *testing.T, text, data string) {
	t.Helper()
	schema := mustParse(t, text)
	resolving, err := NewResolvingCodec(schema, mustParse(t, text, `"int"`))
	if err != nil {
		t.Fatal(err)
	}

	for _, codec := range []typed.Codec{schema.NewCodec(), resolving} {
		if got, err := encodeNoted(codec, decodeNoted(t, codec, data)); string(got) != data {
			t.Errorf("%s: %q became %q, %v", text, data, got, err)
		}
	}
}

func TestABranchSurvivesStepsOrIsRefused(t *testing.T) {
	inA, inB, versions := recordOf("R", "a "+events), recordOf("R", "b "+events), unionOf(paid, recordOf("V2", `ref "int"`))
	textual := recordOf("v2.Paid", `id "string"`)
	for _, test := range []struct{ from, data, edited, chosen, to, want string }{
		{inA, "\x02\x0e", `{"a":{"id":1}}`, "", inA, "\x02\x02"},
		{inA, "\x00\x0e", `{"b":{"id":7}}`, "", inB, "\x00\x0e"},
		{inA, "\x02\x0e", `{"b":{"id":7}}`, "", inB, "error: field b fits both shop.Paid and shop.Refunded"},
		{inA, "\x02\x0e", `{"b":{"id":7}}`, "Refunded", inB, "\x02\x0e"},
		{inA, "\x02\x0e", `{"b":{"id":7}}`, "Lost", inB, `error: field b has the branch "Lost"`},
		{arrayOf(events), "\x04\x00\x02\x02\x04\x00", `[{"id":2}]`, "", arrayOf(events), "error: fits both"},
		{events, "\x02\x0e", `{"id":7}`, "", strings.ReplaceAll(events, "shop", "lake"), "\x02\x0e"},
		{events, "\x02\x0e", `{"id":7}`, "", versions, `error: has the branch "shop.Refunded"`},
		{refunded, "\x0e", `{"id":7}`, "", events, "\x02\x0e"},
		{textual, "\x027", `{"id":"7"}`, "", unionOf(paid, textual), "\x02\x027"},
		{unionOf(recordOf("V1", `id "int"`), textual), "\x00\x0e", `{"id":7}`, "", versions, "\x00\x0e"},
		{versions, "\x00\x0e", `{"ref":7}`, "", versions, "\x02\x0e"},
		{`["int","long"]`, "\x00\x0e", "4294967296", "", `["int","long"]`, "\x02" + long(1<<32)},
	} {
		batch := decodeNoted(t, mustParse(t, test.from).NewCodec(), test.data)
		batch.SetPayload(0, []byte(test.edited))
		batch.AddText("avro.branch.b", test.chosen)

		got, err := encodeNoted(mustParse(t, test.to).NewCodec(), batch)
		if text, isError := strings.CutPrefix(test.want, "error: "); isError {
			wantError(t, err, text)
		} else if string(got) != test.want {
			t.Errorf("%v: got %q, %v", test, got, err)
		}
	}
}

func TestBranchesAllocateNothing(t *testing.T) {
	codec := mustParse(t, recordOf("R", "a "+events, "b "+arrayOf(`["shop.Paid","shop.Refunded"]`))).NewCodec()
	batch, data := message.NewBatch(), []byte("\x02\x0e\x02\x02\x0e\x00")

	var payload []byte
	allocations := testing.AllocsPerRun(10, func() {
		batch.Clear()
		payload, _ = codec.Decode(payload[:0], data)
		batch.Append(payload, 0, 0)
		typed.Branches{Batch: batch}.NoteFrom(codec)
		typed.Branches{Batch: batch}.Apply(codec)
		data, _ = codec.Encode(data[:0], payload, message.Row{})
	})
	if name, _ := batch.Meta(0, "mqb.src.avro.branch.a"); allocations > 0 || string(name) != "shop.Refunded" {
		t.Errorf("%v allocations, and the branch %q", allocations, name)
	}
}
