package lookup

import "testing"

func TestAHugeUnsignedBigintStaysANumber(t *testing.T) {
	for typ, want := range map[string]string{"UNSIGNED BIGINT": "18446744073709551615", "VARCHAR": `"0018446744073709551615"`} {
		if got := string(appendValue(nil, []byte("0018446744073709551615"), typ)); got != want {
			t.Errorf("%s: got %s, want %s", typ, got, want)
		}
	}
}
