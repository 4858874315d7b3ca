package postgrescdc

import (
	"slices"
	"testing"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// A change is either one message or an error.
func FuzzChanges(f *testing.F) {
	for _, seed := range []string{"N\x00\x02t\x00\x00\x00\x017n", "K\x00\x02nnN\x00\x02un", "N\x00\x03nnn", "N\x00\x01n", ""} {
		f.Add(byte(1), []byte(seed))
	}

	f.Fuzz(func(t *testing.T, operation byte, rows []byte) {
		spec := &route.Spec{BatchSize: 10, MaxRecordBytes: 1 << 30}
		r := newReader(&session{source: &source{config: &Config{}, spec: spec}}, connectors.Claim{Spec: spec, Budget: message.NewBudget(message.DefaultBudget)}, position{})
		r.relations[0] = r.newRelation(&pglogrepl.RelationMessage{Columns: []*pglogrepl.RelationMessageColumn{
			{Name: "n", DataType: pgtype.Int8OID}, {Name: "tags", DataType: pgtype.TextArrayOID, Flags: 1},
		}})
		r.relations[0].describe(make([]message.Column, 2), &catalogTable{}, false)
		r.pending = append([]byte{"IUD"[operation%3], 0, 0, 0, 0}, rows...)

		batch := message.NewBatch()
		if _, err := r.addPending(t.Context(), batch, newBatchPositions()); (err == nil) != (batch.Len() == 1) {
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
