package binlog

import (
	"strings"
	"testing"
)

const someServer = "3e11fa47-71ca-11e1-9e33-c80aa9429562"

func parseMySQLHistory(t *testing.T, text string) History {
	t.Helper()
	history, err := ParseHistory(text, false)
	if err != nil {
		t.Fatal(err)
	}

	return history
}

func TestAHistoryWithoutATransactionKeepsTheOthers(t *testing.T) {
	const other = "00000000-0000-0000-0000-000000000001:1-9"
	removed := parseMySQLHistory(t, someServer+":5").Ends()[0]
	for numbers, want := range map[string]string{"1-9": "1-4:6-9", "1-5": "1-4", "5-6": "6", "1:5:7": "1:7", "1-3:8": "1-3:8", "5": ""} {
		text := other + "," + someServer + ":" + numbers
		whole := parseMySQLHistory(t, text)
		rest := whole.Without(removed)
		if want = strings.TrimSuffix(other+","+someServer+":"+want, ","+someServer+":"); rest.String() != want || rest.Has(removed) || whole.String() != text {
			t.Errorf("%s: got %s, want %s; the original is %s", numbers, rest, want, whole)
		}
	}
}

// Hazard: the transactions of a tag are left out of a position, or taken for those without one.
func TestAHistoryRefusesTags(t *testing.T) {
	for _, numbers := range []string{":night:1-3", ":1-9:night:1"} {
		if history, err := ParseHistory(someServer+numbers, false); err == nil {
			t.Errorf("%s is read as %s", numbers, history)
		}
	}
}
