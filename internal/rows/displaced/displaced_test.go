package displaced

import (
	"errors"
	"fmt"
	"testing"
)

func TestTheNextRunKnowsTheKeysOfEachTable(t *testing.T) {
	first, key := Load("out", nil), []byte("2")
	first.Put("a", 1, key, "row")
	first.Put("a", 1, key, "another row")
	first.Put("b", 1, key, "row")

	next := Load("out", first.Encode())
	for i, step := range []struct {
		table       string
		transaction Transaction
		want        bool
	}{{"b", 2, false}, {"b", 1, false}, {"a", 1, true}, {"a", 1, true}, {"a", 1, false}} {
		if row, ok, err := next.Take(step.table, step.transaction, key); row != nil || ok != step.want || err != nil {
			t.Errorf("step %d: got %v, %t, %v", i, row, ok, err)
		}
	}

	if stored := next.Encode(); stored != nil {
		t.Errorf("%s is left", stored)
	}
}

func TestTooManyKeysStopOnlyTheirTransaction(t *testing.T) {
	first := Load("out", nil)
	for i := range maxStoredKeys + 1 {
		first.Put("a", 1, fmt.Append(nil, i), i)
	}

	third := Load("out", Load("out", first.Encode()).Encode())
	if row, _, err := first.Take("a", 1, []byte("7")); row != 7 || err != nil {
		t.Errorf("without a restart: %v, %v", row, err)
	}

	if _, _, err := third.Take("a", 1, []byte("7")); !errors.Is(err, errTooMany) {
		t.Errorf("in the same transaction: %v", err)
	}

	if _, ok, err := third.Take("a", 2, []byte("7")); ok || err != nil {
		t.Errorf("in the next transaction: %t, %v", ok, err)
	}
}
