package verify

import (
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

func TestTheFirstPassAllocatesNothingForARow(t *testing.T) {
	from := &db.Table{System: message.SystemPostgres, Key: []int{0}}
	var row db.Row
	for typ, value := range map[message.Type]string{
		message.TypeInt: "7", message.TypeDecimal: `"1.50"`, message.TypeFloat: "1.5e-7", message.TypeBool: "true", message.TypeText: `"a\nb"`,
		message.TypeInstant: `"2024-01-31 12:00:00+01"`, message.TypeTime: `"12:00:00"`, message.TypeUUID: `"0b5e2a1c-0000-4000-8000-00000000000f"`,
		message.TypeJSON: `{"b": [1.5, "x"], "a": {"c": null}}`,
	} {
		from.Columns, row = append(from.Columns, db.Column{Column: message.Column{Type: typ, Native: typ.String()}}), append(row, []byte(value))
	}

	to := *from
	to.System = message.SystemMySQL
	source, target := newSides(from, &to, colconv.Settings{})
	ofSource, ofTarget := make([]bucket, 1), make([]bucket, 1)
	allocations := testing.AllocsPerRun(100, func() {
		source.addTo(ofSource, row)
		target.addTo(ofTarget, row)
	})
	if allocations > 0 || ofSource[0] != ofTarget[0] {
		t.Errorf("%v allocations for a row, and the checksums are %v and %v", allocations, ofSource, ofTarget)
	}
}

func TestNumbersAreEqualOnlyByTheirValue(t *testing.T) {
	groups := map[string]int{}
	for group, spellings := range [][]string{
		{"0", "-0.00", "0e5"}, {"1.5", "01.50", "15e-1", "0.15E+1"}, {"-1.5"}, {"15"}, {"150", "1.5e2", "150.0"}, {"0.015"}, {"NaN"}, {""}, {"1.5.0"}, {"e"},
	} {
		for i, spelling := range spellings {
			canonical := string(appendNumber(nil, []byte(spelling)))
			if known, isKnown := groups[canonical]; isKnown != (i > 0) || isKnown && known != group {
				t.Errorf("%q has the canonical form %q", spelling, canonical)
			}

			groups[canonical] = group
		}
	}
}
