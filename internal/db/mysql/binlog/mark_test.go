package binlog

import "testing"

func FuzzParseMark(f *testing.F) {
	for _, text := range []string{"", "0-1-7@1700000000000000", "3e11fa4771ca11e19e33c80aa9429562:1@1700000000123456"} {
		if _, err := ParseMark(text); err != nil {
			f.Error(err)
		}

		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		if mark, err := ParseMark(text); err == nil && mark.String() != text {
			t.Errorf("%q became %q", text, mark)
		}
	})
}
