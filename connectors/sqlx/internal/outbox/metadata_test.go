package outbox

import (
	"bytes"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestSharedOutboxStoresNoCredentialsOfCallers(t *testing.T) {
	t.Parallel()
	batch := message.NewBatch()
	batch.Append(nil, 0, 0)
	batch.AddText("token_count", "kept")
	for _, header := range []string{"authorization", "proxy-authorization", "cookie", "x-api-key"} {
		batch.AddText(route.SourcePrefix+"http_"+header, "hidden")
	}

	if stored := string(appendOutboxMetadata(nil, batch, 0)); strings.Contains(stored, "hidden") || !strings.Contains(stored, "kept") {
		t.Errorf("stored %q", stored)
	}
}

func FuzzOutboxMetadata(f *testing.F) {
	f.Add([]byte("\x02\x01k\x01a\x01b"))
	f.Add([]byte("\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	f.Fuzz(func(t *testing.T, data []byte) {
		_ = readOutboxMetadata(data, new(delivery.Message[int64]))

		batch := message.NewBatch()
		batch.Append(nil, 0, 0)
		batch.SetKey(data)
		batch.AddMeta("name", data)
		var m delivery.Message[int64]
		if err := readOutboxMetadata(appendOutboxMetadata(nil, batch, 0), &m); err != nil || !bytes.Equal(m.Key, data) || m.Metadata[0].Value != string(data) {
			t.Errorf("%q became %+v: %v", data, m, err)
		}
	})
}
