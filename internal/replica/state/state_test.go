package state

import (
	"testing"

	"github.com/mqbridge/mqb/internal/db"
)

// The copy and its ranges are items of their own, since other sessions write them.
func TestAnItemHasNoPartOfAnother(t *testing.T) {
	t.Parallel()
	table := &Table{Name: db.Name{Table: "orders"}, NeedsCopy: true}
	bareTable, bareCopy := string(Encode(table)), string(Encode(Copy{View: "1"}))

	table.Copy = &Copy{View: "1", Done: map[int]int64{0: 7}}
	known := &State{Tables: map[db.Name]*Table{}, Unsaved: map[string][]byte{}}
	known.SaveTable(table)
	known.SaveCopy(table)

	for item, want := range map[string]string{TablePrefix + table.Hash(): bareTable, CopyPrefix + table.Hash(): bareCopy} {
		if got := string(known.Unsaved[item]); got != want {
			t.Errorf("%s is %s, want %s", item, got, want)
		}
	}
}
