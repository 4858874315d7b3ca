package parquetwrite

import (
	"slices"
	"testing"
)

func TestGivenTypesRoundNegligibleDigits(t *testing.T) {
	t.Parallel()
	settings := given("struct<f: list<float32>, d: decimal(4,2), m: map<int8, int8>>")
	batch := batchOf(nil, `{"a":{"f":[0.123456789],"d":0.30000000000000004},"new":1}`, `{"a":{"f":[0.123456789],"d":1.005}}`, `{"a":{"m":{"1.0000000000000002":1}}}`)

	var rounded []string
	encoder := newTestEncoder(t, settings, nil)
	encoder.ReportRounded(func(column string) { rounded = append(rounded, column) })
	got, _ := readBack(t, encoder.writeAll(batch).file)
	if !slices.Equal(got, []string{`{"a":{"f":[0.12345679],"d":"0.30","m":null},"new":1}`}) || !slices.Equal(rounded, []string{"a.f", "a.d"}) {
		t.Errorf("wrote %s, and reported %q", got, rounded)
	}

	settings.OnInexact = "fail"
	if refused := newTestEncoder(t, settings, nil).writeAll(batch).refused; len(refused) != 3 {
		t.Errorf("on_inexact: fail refused only %q", refused)
	}
}
