package tabular

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mqbridge/mqb/message"
)

func FuzzCommonCellsAgreeWithGeneralPath(f *testing.F) {
	seeds := []string{"-123", "007", "-0", "1.", "1.50", "-2.25", "1.5e-9", "true", "9999-12-31", "2024-01-31 12:00:00.5Z"}
	for _, first := range seeds {
		for _, second := range seeds {
			f.Add(first, second)
		}
	}

	cells := &message.Table{Rest: &message.Column{Spelling: message.SpellingCell}}
	empty, _ := Settings{}.givenSchema()
	f.Fuzz(func(t *testing.T, first, second string) {
		root, err := new(widener).widen(empty, fmt.Appendf(nil, `{"a":%q}`, first), cells)
		if err != nil || len(root.children) == 0 {
			return
		}

		bound, _ := bind(root, nil, tableSource(cells))
		payload := []byte(`{"a":"` + second + `"}`)
		fast, general := parser{checksShapes: true}, parser{checksShapes: true}
		err = fast.parse(&bound, payload)

		bound.parts[0].takesCommonCells = false
		if wantErr := general.parse(&bound, payload); fmt.Sprint(err) != fmt.Sprint(wantErr) || !slices.Equal(fast.record.values, general.record.values) {
			t.Fatalf("%q after %q: got %v, %v, want %v, %v", second, first, fast.record.values, err, general.record.values, wantErr)
		}
	})
}
