package clickhousetarget

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

func TestAMalformedURLIsNotQuoted(t *testing.T) {
	t.Parallel()
	_, err := New(db.Options{URL: "clickhouse://user:secret%zz@127.0.0.1/db"})
	if fault.Classify(err) != fault.ClassPermanent || strings.Contains(err.Error(), "secret") {
		t.Fatal(err)
	}
}

func FuzzSplitRow(f *testing.F) {
	f.Add([]byte("[1, \"a\xff\\\"\", null, [1,2], 0]"))
	f.Add([]byte(`[1, "cut`))
	f.Fuzz(func(_ *testing.T, line []byte) { splitRow(nil, line) })
}

func FuzzRedefine(f *testing.F) {
	f.Add("CREATE TABLE t (`a` Int8 DEFAULT 1 COMMENT ',\\'' CODEC(LZ4), INDEX i a TYPE set(1)) ENGINE = MergeTree ORDER BY a SETTINGS x = 1")
	f.Fuzz(func(_ *testing.T, definition string) {
		existing := table{columns: []clickhouse.Column{{Name: "a", Type: "Int8"}}, engine: clickhouse.ParseEngine(definition), definition: definition}
		existing.redefine(map[string]clickhouse.Column{"a": {Name: "b", Type: "String"}}, "`b`", true)
	})
}
