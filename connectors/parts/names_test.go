package parts

import (
	"testing"

	"github.com/mqbridge/mqb/connectors"
)

func TestPartNames(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]struct {
		key string
		r   connectors.Range
		ok  bool
	}{
		"part-file-in.csv-c664d08c32927da8-0000000000-00000000000000000000-00000000000000000999.bin": {"file-in.csv-c664d08c32927da8-0000000000", connectors.Range{Last: 999}, true},
		"part-orders-0000000003-00000000000000000007-00000000000000000009.jsonl.gz":                  {"orders-0000000003", connectors.Range{First: 7, Last: 9}, true},
		"part-orders-0000000003-0000000000000000007-00000000000000000009.jsonl":                      {},
		"part-orders": {}, "orders.jsonl": {}, "_mqb-manifest.json": {}, ".spool-x": {},
	} {
		key, r, ok := parsePart(name)
		if key != want.key || r != want.r || ok != want.ok {
			t.Errorf("%s: %q %v %v", name, key, r, ok)
		}
	}

	if n := partName(partStem+"a-0000000000-", 0, 9, "bin"); n != "part-a-0000000000-00000000000000000000-00000000000000000009.bin" {
		t.Error(n)
	}
}

// Hazard: after an upgrade, a replay gives the parts of a set other names.
func TestTheMarksOfSetsNeverChange(t *testing.T) {
	t.Parallel()
	if got := setMark("digest", "day=1", 0) + " " + setMark("digest", "day=1", 2); got != "s4c7612de9aa4b147. s4c7612de9aa4b147_000002." {
		t.Error(got)
	}
}
