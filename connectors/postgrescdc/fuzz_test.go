package postgrescdc

import (
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// A change is either one message or an error.
func FuzzChanges(f *testing.F) {
	for _, seed := range []string{"N\x00\x02t\x00\x00\x00\x017n", "K\x00\x02nnN\x00\x02un", "N\x00\x03nnn", "N\x00\x01n", ""} {
		f.Add(byte(1), []byte(seed))
	}

	// It has the column n bigint, and the key tags text[].
	const table = "R\x00\x00\x00\x00public\x00t\x00d\x00\x02\x00n\x00\x00\x00\x00\x14\xff\xff\xff\xff\x01tags\x00\x00\x00\x03\xf1\xff\xff\xff\xff"
	f.Fuzz(func(t *testing.T, operation byte, rows []byte) {
		spec := &route.Spec{BatchSize: 10, MaxRecordBytes: 1 << 30}
		r := newReader(&session{source: &source{config: &Config{}, spec: spec}}, connectors.Claim{Spec: spec, Budget: message.NewBudget(message.DefaultBudget)}, position{})
		var decoder capture.Decoder
		for _, text := range []string{table, string("IUD"[operation%3]) + "\x00\x00\x00\x00" + string(rows)} {
			entry, err := decoder.Decode([]byte("w" + strings.Repeat("\x00", 24) + text))
			if err != nil {
				return
			}

			r.handleEntry(entry)
		}

		r.relations[0].describe(make([]message.Column, 2), &catalogTable{}, false)
		r.relations[0].isChecked = true
		batch := message.NewBatch()
		r.BeginBatch(batch)
		if _, err := r.AddPending(t.Context(), batch); (err == nil) != (batch.Len() == 1) {
			t.Errorf("%d messages, %v", batch.Len(), err)
		}
	})
}

// A list that is read comes back unchanged after it is written.
func FuzzTableList(f *testing.F) {
	f.Add("")
	f.Add((&tableList{publication: publicationRecord{1, 2}, isKnown: true, tables: []tableRecord{{NameHash: -3, OID: 4, IsNamed: true}}}).encode())
	f.Fuzz(func(t *testing.T, text string) {
		list := decodeTableList(text)
		again := decodeTableList(list.encode())
		if again.publication != list.publication || again.isKnown && !slices.Equal(again.tables, list.tables) {
			t.Errorf("%v became %v", list, again)
		}
	})
}
