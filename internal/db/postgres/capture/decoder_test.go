package capture

import (
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
)

// Messages about a table with the OID 1 and two columns, and about its partition with the OID 2.
const (
	sentColumns  = "\x00d\x00\x02\x01id\x00\x00\x00\x00\x17\xff\xff\xff\xff\x00note\x00\x00\x00\x00\x19\xff\xff\xff\xff"
	sentRoot     = "R\x00\x00\x00\x01public\x00root" + sentColumns
	sentLeaf     = "R\x00\x00\x00\x02public\x00leaf" + sentColumns
	sentUpdate   = "U\x00\x00\x00\x01K\x00\x02t\x00\x00\x00\x011nN\x00\x02t\x00\x00\x00\x012u"
	sentTruncate = "T\x00\x00\x00\x01\x00\x00\x00\x00\x01"
)

func logData(text string) []byte { return []byte("w" + strings.Repeat("\x00", logDataSize-1) + text) }

func decodeAll(t *testing.T, decoder *Decoder, texts ...string) (last *Entry) {
	t.Helper()
	for _, text := range texts {
		var err error
		if last, err = decoder.Decode(logData(text)); err != nil {
			t.Fatalf("%q: %v", text, err)
		}
	}

	return last
}

func FuzzDecoder(f *testing.F) {
	for _, seed := range []string{sentUpdate, sentTruncate, sentLeaf, sentLeaf[:len(sentLeaf)-3]} {
		f.Add(logData(seed))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		var decoder Decoder
		decodeAll(t, &decoder, sentRoot)

		entry, err := decoder.Decode(data)
		if err == nil && slices.ContainsFunc([]db.Row{entry.Old, entry.New}, func(row db.Row) bool { return len(row) != 0 && len(row) != 2 }) {
			t.Errorf("rows of %d and %d values for 2 columns", len(entry.Old), len(entry.New))
		}
	})
}

func TestOnlyTheChangeAfterItsDescriptionHasALeaf(t *testing.T) {
	t.Parallel()
	var decoder Decoder
	if entry := decodeAll(t, &decoder, sentRoot, sentLeaf, sentUpdate); entry.Table.RelationName != "root" || entry.Leaf == nil || entry.Leaf.RelationName != "leaf" {
		t.Errorf("table %v, leaf %v", entry.Table, entry.Leaf)
	}

	for _, texts := range [][]string{{sentUpdate}, {sentRoot, sentUpdate}, {sentLeaf, sentTruncate, sentUpdate}} {
		if entry := decodeAll(t, &decoder, texts...); entry.Leaf != nil {
			t.Errorf("%q has the leaf %s", texts, entry.Leaf.RelationName)
		}
	}
}

func TestDecodingATransactionAllocatesNothing(t *testing.T) {
	var decoder Decoder
	decodeAll(t, &decoder, sentRoot)

	transaction := [][]byte{logData("B" + strings.Repeat("\x00", beginSize-1)), logData(sentUpdate), logData("C" + strings.Repeat("\x00", commitSize-1))}
	allocations := testing.AllocsPerRun(100, func() {
		for _, data := range transaction {
			if _, err := decoder.Decode(data); err != nil {
				t.Fatal(err)
			}
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}
