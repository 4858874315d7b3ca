package clickhouse

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
)

// The server of the tests has no replicated tables.
var definitions = map[string]string{
	"CREATE TABLE d.t\n(\n `a` UInt8 COMMENT 'ENGINE = x'\n)\nENGINE = ReplicatedReplacingMergeTree('/t/{shard}', '{replica}', ver, `is gone`)\n" +
		"PARTITION BY toYYYYMM(d)\nPRIMARY KEY a\nORDER BY (a, b)\nTTL d\nSETTINGS index_granularity = 8192": "true ver,is gone [a b] ",
	"CREATE TABLE d.t (`a` UInt8) ENGINE = SharedReplacingMergeTree('/t', '{replica}') ORDER BY a": "true , [a] ",
	"CREATE TABLE d.t (`a` UInt8) ENGINE = MergeTree ORDER BY a COMMENT 'ReplacingMergeTree'":      "false , [a] ",
	"CREATE TABLE d.t (`a` UInt8) ENGINE = Distributed('c', 'd', 'it`s', cityHash64(a, b))":        "false , [] `d`.`it\\`s`",
}

func describeEngine(definition string) string {
	found := clickhouse.ParseEngine(definition)
	version, deleted := found.ReplacingColumns()
	names, _ := readNames(found.SortingKey)
	shard, _, _ := found.ShardTable()
	return fmt.Sprintf("%t %s,%s %v %s", found.IsReplacing(), version, deleted, names, shard)
}

func TestEngines(t *testing.T) {
	t.Parallel()
	for definition, want := range definitions {
		if got := describeEngine(definition); got != want {
			t.Errorf("%s\n%q, want %q", definition, got, want)
		}
	}
}

func FuzzEngine(f *testing.F) {
	for definition := range definitions {
		f.Add(definition)
	}

	f.Add("ENGINE = Distributed(,,,)")
	f.Fuzz(func(_ *testing.T, definition string) { describeEngine(definition) })
}
