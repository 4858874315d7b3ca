package envelope_test

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/message/envelope"
)

// Any line is one message, and that message survives being written and read.
// TestAnEnvelopeLosesLineEndsInJSONAndTheMarkOfBytes pins the exceptions.
func FuzzEnvelopesReadBack(f *testing.F) {
	for _, line := range []string{
		`{"message_id":"a","payload":"x\n","metadata":{"kind":"order"}}`,
		`{"message_id":1,"payload":[0,255],"metadata":{"mq_bridge.payload_bytes":"1"}}`,
		`{"message_id":1,"payload_base64":"/w=="}`, `{"message_id":1,"payload":null}`, "{\n}", "\xff", "",
	} {
		f.Add([]byte(line), false)
		f.Add([]byte(line), true)
	}

	f.Fuzz(func(t *testing.T, line []byte, asJSON bool) {
		batch := message.NewBatch()
		envelope.Add(batch, line, 0, 1, asJSON)
		written := envelope.Append(nil, batch, 0, []byte("id"), asJSON, false)
		envelope.Add(batch, written, 1, 2, asJSON)
		if batch.Len() != 2 || bytes.Contains(written, []byte("\n")) {
			t.Fatalf("%d messages, written as %q", batch.Len(), written)
		}

		payload := func(i int) []byte {
			var compact bytes.Buffer
			if asJSON && json.Compact(&compact, batch.Payload(i)) == nil {
				return compact.Bytes()
			}

			return batch.Payload(i)
		}
		if !bytes.Equal(payload(0), payload(1)) {
			t.Errorf("%q became %q", payload(0), payload(1))
		}

		for pair := range batch.MetaLen(0) {
			name, want := batch.MetaAt(0, pair)
			if got, _ := batch.Meta(1, string(name)); string(name) != envelope.BytesKey && !bytes.Equal(got, want) {
				t.Errorf("%s: %q became %q", name, want, got)
			}
		}
	})
}

func TestAnEnvelopeLosesLineEndsInJSONAndTheMarkOfBytes(t *testing.T) {
	t.Parallel()
	batch := message.NewBatch()
	batch.Append([]byte("{\"a\": 1,\n\"b\":2}"), 0, 1)
	batch.AddText(envelope.BytesKey, "0")

	const want = `{"message_id":"id","payload":{"a": 1, "b":2}}`
	if got := envelope.Append(nil, batch, 0, []byte("id"), true, false); string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
