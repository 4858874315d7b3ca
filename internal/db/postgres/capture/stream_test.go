package capture

import (
	"slices"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
)

func FuzzReadRows(f *testing.F) {
	f.Add([]byte("K\x00\x02t\x00\x00\x00\x011nN\x00\x02t\x00\x00\x00\x012u"), 2)
	f.Fuzz(func(t *testing.T, data []byte, columns int) {
		before, after, err := new(stream).readRows(data, columns)
		if err == nil && slices.ContainsFunc([]db.Row{before, after}, func(row db.Row) bool { return len(row) != 0 && len(row) != columns }) {
			t.Errorf("rows of %d and %d values for %d columns", len(before), len(after), columns)
		}
	})
}

func TestAViewKnowsItsTransactionsAcrossAWraparound(t *testing.T) {
	t.Parallel()
	const epoch = 1 << 32
	seen := parseView("0/100 4294967290:4294967300:4294967292,4294967297")
	for number, want := range map[int64]bool{epoch - 7: true, epoch - 4: false, epoch - 3: true, epoch + 1: false, epoch + 3: true, epoch + 4: false} {
		if got := seen.has(0xff, uint32(number)); got != want {
			t.Errorf("has(%d) = %v", number, got)
		}
	}

	if seen.has(0x100, epoch-7) {
		t.Error("it has a transaction that was committed after it")
	}
}
