package expr

import (
	"errors"
	"strings"
	"testing"
)

func TestVeryLongNumbersAreNotParsed(t *testing.T) {
	if _, err := parseDecimal("0." + strings.Repeat("1", 100_000)); !errors.Is(err, errNumberRange) {
		t.Errorf("got %v", err)
	}
}

func TestMergeDeepCopiesEachObjectOnce(t *testing.T) {
	const text = `{"a":{"l":[1]}}`
	item, _ := decodeValue([]byte(text), 0)
	merged := newObject()
	mergeDeep(merged, item.(*objectValue))
	inner := merged.values["a"]
	mergeDeep(merged, item.(*objectValue))
	if got := string(appendValue(nil, inner)); got != `{"l":[1,1]}` || string(appendValue(nil, item)) != text {
		t.Errorf("got %s from %s", got, appendValue(nil, item))
	}
}
