package pgsource

import (
	"bytes"
	"errors"
	"testing"
)

func TestBinaryRowsLoseOnlyTheirPadding(t *testing.T) {
	const kept, null = "\x00\x00\x00\x02a ", "\xff\xff\xff\xff"
	const start = "\x00\x04" + kept + null
	const padded = start + "\x00\x00\x00\x0c b          "

	var got bytes.Buffer
	rows := &bareRows{to: &got, isPadded: []bool{false, true, true}}
	if _, err := rows.Write([]byte(padded + kept)); err != nil || got.String() != start+"\x00\x00\x00\x02 b"+kept {
		t.Errorf("got %q, %v", got.String(), err)
	}

	for size := range len(padded) {
		if _, err := rows.Write([]byte(padded[:size])); !errors.Is(err, errShortRow) {
			t.Errorf("the first %d bytes: got %v", size, err)
		}
	}
}
