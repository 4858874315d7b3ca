package clickhouse

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/fault"
)

func TestAMalformedURLIsNotQuoted(t *testing.T) {
	t.Parallel()
	_, err := NewTarget(db.Options{URL: "clickhouse://user:secret%zz@127.0.0.1/db"})
	if fault.Classify(err) != fault.ClassPermanent || strings.Contains(err.Error(), "secret") {
		t.Fatal(err)
	}
}

func FuzzSplitRow(f *testing.F) {
	f.Add([]byte("[1, \"a\xff\\\"\", null, [1,2], 0]"))
	f.Add([]byte(`[1, "cut`))
	f.Fuzz(func(_ *testing.T, line []byte) { splitRow(nil, line) })
}
