package jsontext

import "testing"

func TestAppendNumberKeepsEveryDigit(t *testing.T) {
	for _, number := range []string{"9007199254740.993", "9.000000000000001", "1.2345e-322"} {
		if got := AppendNumber(nil, []byte(number)); string(got) != number {
			t.Errorf("%s became %s", number, got)
		}
	}
}
