package message

import (
	"fmt"
	"strings"
	"testing"
)

func TestTwoRecordsNeverShareAnIdentity(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("p", 1000)
	seen := map[[16]byte]string{}
	for _, id := range []Identity{
		NewIdentity("uid", "s1", "n1/0"), NewIdentity("uid2", "s1", "n1/0"), NewIdentity("uid", "s2", "n1/0"),
		NewIdentity("uid", "s1", "n1/1"), NewIdentity("uid", "s1", long), NewIdentity("uid", "s1", long+"p"),
	} {
		for _, number := range []int64{0, 1, 10, 1 << 62} {
			record := string(id.AppendRecord(nil, number))
			if other, ok := seen[id.MessageID(number)]; ok {
				t.Errorf("%.60s and %.60s have the same message id", record, other)
			}

			seen[id.MessageID(number)] = record
		}
	}
}

func TestNumbersOfRunsRiseAndNeverOverlap(t *testing.T) {
	t.Parallel()
	last := int64(0)
	for _, epoch := range []uint64{1, 2, 3, 1000, 1<<25 - 2} {
		first, end, err := RunNumbers(epoch)
		if err != nil || first < last || end <= first {
			t.Errorf("epoch %d numbers [%d, %d) after %d: %v", epoch, first, end, last, err)
		}

		last = end
	}

	if _, _, err := RunNumbers(1<<25 - 1); err == nil {
		t.Error("an epoch whose numbers do not fit is not refused")
	}
}

// Outputs recognize repeats by these ids. Other values need a new IDFormat.
func TestIDsOfFormat1NeverChange(t *testing.T) {
	t.Parallel()
	id := NewIdentity("uid", "s1", "n1/orders.csv")
	got := fmt.Sprintf("%s %x %x", id.AppendRecord(nil, 8812), id.MessageID(8812), id.HashText([]byte("order-7")))
	if want := "uid/s1/n1/orders.csv/8812 bfdb49494c695146c202508b9840f709 d32b68aeeb9d5d322f59da7b48bee548"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
