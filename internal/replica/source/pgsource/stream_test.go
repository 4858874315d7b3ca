package pgsource

import "testing"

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
