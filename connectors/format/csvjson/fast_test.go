package csvjson

import "testing"

func FuzzBothConvertersAgree(f *testing.F) {
	for _, line := range []string{"a,b\n", "\"123456\"\"7\"\"\",é\\\t\r\n", "\"1234567\",\"é\"\"\n\"\n", "\"a\"b,\xff\n", "a\"b,c,d\n"} {
		f.Add([]byte(line+"the next line"), uint8(255))
	}

	scanner, _ := New(',', '"')
	scanner.SetColumns([]string{"a", "a name that is longer than a short key"})
	f.Fuzz(func(t *testing.T, src []byte, room uint8) {
		out := make([]byte, room)
		n, end := scanner.convertFast(out, 0, src)
		want, res := scanner.Convert(nil, src, false)
		if n > 0 && (res.Status != Record || res.N != n || string(want) != string(out[:end])) {
			t.Errorf("got %q from %d bytes, want %q and %+v", out[:end], n, want, res)
		}
	})
}
