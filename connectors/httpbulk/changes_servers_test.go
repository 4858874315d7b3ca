//go:build servers

package httpbulk_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMeilisearchEndsWithTheRowsOfTheTable(t *testing.T) {
	t.Parallel()
	server, index := harness.Meilisearch(t), newIndexName()
	sink := newTestSink(t, "meilisearch", fmt.Sprintf(`{url: "http://%s", index: %s, operation: "${metadata:op}", on_truncate: delete}`, server.Addr, index))
	checkChanges(t, openWriter(t, sink), func() [][]byte { return storedDocuments(t, server, index) })
}

func (s openSearch) endsWithTheRowsOfTheTable(t *testing.T) {
	index := newIndexName()
	checkChanges(t, s.writer(t, "on_truncate: delete, index: "+index), func() [][]byte { return s.documents(t, index) })
}

// checkChanges applies each case to the rows 1 and 2. The first truncate finds no index.
func checkChanges(t *testing.T, w connectors.PlainWriter, read func() [][]byte) {
	start := []string{"truncate {}", `insert {"id":9}`, "truncate {}", `insert {"id":1,"big":"a","o":{"x":1}}`, `insert {"id":2,"big":"b"}`}
	for _, c := range []struct {
		name        string
		logsOldRows bool
		changes     []string
		want        string
	}{
		{"unchanged values", false, []string{`update {"id":1,"o":{"y":2}}`, `update {"id":2,"big":null,"n":2}`}, `[1,"a",{"y":2}] [2,"b",2]`},
		{"a changed key, repeated", false, []string{`update {"id":3} 1`, `update {"id":1} 2`, `update {"id":3} 1`, `insert {"id":1,"big":"b"}`}, `[1,"b"] [3,"a"]`},
		{"swapped keys", true, []string{`update {"id":2,"big":"a"} 1`, `update {"id":1,"big":"b"} 2`}, `[1,"b"] [2,"a"]`},
		{"the key of a row that is deleted later", true, []string{`update {"id":2,"big":"a"} 1`, `delete {"id":7}`, `delete {"id":2}`}, `[2,"a"]`},
		{"a key changed twice", true, []string{`update {"id":3,"big":"a"} 1`, `update {"id":4,"big":"a"} 3`}, `[2,"b"] [4,"a"]`},
	} {
		batch := transactionOf(newBooks("books", c.logsOldRows), slices.Concat(start, c.changes)...)
		if err := w.Write(t.Context(), batch, 0, batch.Len()); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}

		var rows []string
		for _, document := range read() {
			rows = append(rows, gjson.GetBytes(document, "[id,big,o,n]").Raw)
		}

		if slices.Sort(rows); strings.Join(rows, " ") != c.want {
			t.Errorf("%s: the index has %s, want %s", c.name, rows, c.want)
		}
	}
}
