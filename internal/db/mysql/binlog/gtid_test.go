package binlog

import "testing"

// A position must mean the same transactions after it was stored.
func FuzzGTIDSets(f *testing.F) {
	f.Add("0-1-7,1-2-9", true)
	f.Add("3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5:9", false)
	f.Fuzz(func(t *testing.T, text string, isMariaDB bool) {
		parsed, err := ParseHistory(text, isMariaDB)
		if err != nil {
			return
		}

		if again, err := ParseHistory(parsed.String(), isMariaDB); err != nil || again.Count() != parsed.Count() {
			t.Errorf("%s became %s, %v", parsed, again, err)
		}
	})
}
