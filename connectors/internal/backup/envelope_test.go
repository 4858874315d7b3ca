package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/message/envelope"
)

func describe(b *message.Batch, m int) string {
	text := fmt.Sprintf("payload %q, key %q (%t)", b.Payload(m), b.Key(m), b.Key(m) != nil)
	for pair := range b.MetaLen(m) {
		name, value := b.MetaAt(m, pair)
		text += fmt.Sprintf(", %q=%q", name, value)
	}

	return text
}

// expectRoundTrip also reads the envelope as a route without faithful_copy does.
func expectRoundTrip(t *testing.T, in *message.Batch) {
	t.Helper()
	for _, asJSON := range []bool{false, true} {
		line, out := Append(nil, in, 0, []byte("id"), asJSON), message.NewBatch()
		if !Add(out, line, 0, 1) || describe(out, 0) != describe(in, 0) || bytes.ContainsAny(line, "\n\r\x00") {
			t.Fatalf("%.500s\nbecame %.500s", describe(in, 0), line)
		}

		want, hadTime := faithful.Number(in, 0, faithful.Timestamp)
		if got, ok := out.Time(0); ok != hadTime || ok && got != want {
			t.Fatalf("steps see the time %d (%t), want %d", got, ok, want)
		}

		plain := message.NewBatch()
		envelope.Add(plain, line, 0, 1, asJSON)
		if _, hasTime := plain.Meta(0, faithful.Timestamp); json.Valid(line) && !bytes.Equal(plain.Payload(0), in.Payload(0)) || hasTime || plain.Key(0) != nil {
			t.Fatalf("without faithful_copy, %.500s is %.500s", line, describe(plain, 0))
		}
	}
}

func FuzzEnvelopeKeepsTheMessage(f *testing.F) {
	deep := strings.Repeat("[", jsontext.MaxDepth) + strings.Repeat("]", jsontext.MaxDepth)
	for _, payload := range []string{"", "text", `{"a": 1}`, "{\n}", ` 1`, `1 `, `"quoted"`, `[1,2]`, `null`, `1,"x":2`, "\xff\x00", deep} {
		f.Add(payload, "key", true, "a", "1", "b", "2")
	}

	f.Add("v", "", true, "same", "1", "same", "2")
	f.Add("v", "", false, "z", "", "", "\xfe")
	f.Add("[1]", "\x00\xff", true, "\xff", `"\`, envelope.BytesKey, "1")
	f.Add("", "k", true, "mqb.kafka.tombstone", "true", "long", strings.Repeat("\xff\n", 1000))
	f.Fuzz(func(t *testing.T, payload, key string, hasKey bool, name, value, otherName, otherValue string) {
		in := message.NewBatch()
		in.Append([]byte(payload), 0, 1)
		if hasKey {
			in.SetKey([]byte(key))
		}

		for _, pair := range [][2]string{{name, value}, {otherName, otherValue}} {
			if !strings.HasPrefix(pair[0], "mqb.src.") { // no input accepts these
				in.AddText(pair[0], pair[1])
			}
		}

		in.AddText(faithful.Timestamp, "17")
		expectRoundTrip(t, in)
	})
}

func TestManyRepeatedHeadersKeepTheirOrder(t *testing.T) {
	in := message.NewBatch()
	in.Append(nil, 0, 1)
	for i := range 3 * maxPlainPairs {
		in.AddText(fmt.Sprint("h", i%7), fmt.Sprint(i))
	}

	expectRoundTrip(t, in)

	var parsed struct{ Metadata map[string]string }
	if err := json.Unmarshal(Append(nil, in, 0, nil, false), &parsed); err != nil || len(parsed.Metadata) != 1+in.MetaLen(0) {
		t.Errorf("other programs see %d names: %v", len(parsed.Metadata), err)
	}
}

// Backups hold this form, so it must stay readable.
func TestStoredForm(t *testing.T) {
	const line = `{"message_id":"id","payload":"hi","metadata":{"mqb.src.faithful":"1","mqb.src.copy.key":"k","mqb.src.pair.0":"aA==:MQ==","h":"2","mqb.src.topic":"t"}}`
	b := message.NewBatch()
	if !Add(b, []byte(line), 0, 1) || describe(b, 0) != `payload "hi", key "k" (true), "h"="1", "h"="2", "mqb.src.topic"="t"` {
		t.Fatal("the line has another meaning")
	}

	b.AddText("mqb.src.inbox_key", "of this route")
	if got := Append(nil, b, 0, []byte("id"), false); string(got) != line {
		t.Errorf("got %s", got)
	}

	text, room := []byte(line), make([]byte, 0, 1000)
	if n := testing.AllocsPerRun(10, func() { b.Clear(); Add(b, text, 0, 1); Append(room, b, 0, nil, true) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzRefusedLineAddsNothing(f *testing.F) {
	for _, line := range []string{
		``, `[]`, `{"message_id":"1","payload":"old"}`, `{"payload":"cut","metadata":{` + Mark, `{"metadata":{` + Mark + `}}`,
		`{"payload_base64":"!","metadata":{` + Mark + `}}`, `{"payload_base64":1,"metadata":{` + Mark + `}}`,
		`{"payload":"","metadata":{` + Mark + `,"a":1}}`, `{"payload":"","metadata":{` + Mark + `,"mqb.src.pair.0":"aA=="}}`,
	} {
		if f.Add(line); Add(message.NewBatch(), []byte(line), 0, 1) {
			f.Errorf("%s was accepted", line)
		}
	}

	f.Fuzz(func(t *testing.T, line string) {
		if b := message.NewBatch(); !Add(b, []byte(line), 0, 1) && (b.Len() > 0 || len(b.Arena) > 0) {
			t.Error("a part of it was added")
		}
	})
}
