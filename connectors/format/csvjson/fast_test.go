package csvjson

import (
	"strings"
	"testing"
)

func FuzzBothConvertersAgree(f *testing.F) {
	for _, line := range []string{"a,b\n", "\"123456\"\"7\"\"\",é\\\t\r\n", "\"1234567\",\"é\"\"\n\"\n", "\"a\"b,\xff\n", "a\"b,c,d\n", `"123456\"","\\\n"` + "\n", `"C:\d\",\\` + "\n"} {
		f.Add([]byte(line+"the next line"), uint8(255))
	}

	f.Fuzz(func(t *testing.T, src []byte, room uint8) {
		for mode := range BackslashUnknown + 1 {
			fast, slow, out := scannerWith(t, mode), scannerWith(t, mode), make([]byte, room)
			n, end := fast.convertFast(out, 0, src)
			want, res := slow.Convert(nil, src, false)
			if n > 0 && (res.Status != Record || res.N != n || string(want) != string(out[:end]) || fast.MayHaveEscapes() != slow.MayHaveEscapes()) {
				t.Errorf("mode %d: got %q from %d bytes, want %q and %+v", mode, out[:end], n, want, res)
			}
		}
	})
}

func scannerWith(t *testing.T, mode Backslashes) *Scanner {
	s := scanner(t, "a", "a name that is longer than a short key")
	s.SetOptions(Options{Backslashes: mode})
	return s
}

func FuzzEscapesAreReadOrReported(f *testing.F) {
	for _, cell := range []string{`a 5" nail`, `"`, `a",b`, "a\"\nb", `C:\dir\`, `a,b\`, `a,\b`, `a\"b`, `{"k":""}`} {
		f.Add(cell, "plain", uint8(0))
		f.Add("", cell, uint8(255))
	}

	f.Fuzz(func(t *testing.T, first, second string, block uint8) {
		write := func(escapes ...string) []byte {
			cells := []string{first, second}
			for i, cell := range cells {
				if cells[i] = strings.ToValidUTF8(cell, "?"); strings.ContainsAny(cell, "\",\r\n") {
					cells[i] = `"` + strings.NewReplacer(escapes...).Replace(cells[i]) + `"`
				}
			}

			return []byte(strings.Repeat(strings.Join(cells, ",")+"\n", 12)) // the fast path needs a buffer that has grown
		}
		doubled, escaped := write(`"`, `""`), write(`"`, `\"`, `\`, `\\`)
		want, _ := convert(t, scannerWith(t, BackslashIsText), doubled, len(doubled))

		for mode, text := range map[Backslashes][]byte{BackslashEscapes: escaped, BackslashUnknown: doubled} {
			if got, _ := convert(t, scannerWith(t, mode), text, int(block)+1); string(got) != string(want) {
				t.Errorf("%q: got %s, want %s", text, got, want)
			}
		}

		// TestEscapesThatAScannerDoesNotExpect pins both ways in which they are reported.
		unaware := scannerWith(t, BackslashUnknown)
		if got, last := convert(t, unaware, escaped, int(block)+1); string(got) != string(want) && !unaware.MayHaveEscapes() && last.Status != OpenQuote {
			t.Errorf("%q is misread in silence: %s", escaped, got)
		}
	})
}

func TestEscapesThatAScannerDoesNotExpect(t *testing.T) {
	for text, want := range map[string]Status{`"a 5\" nail",b` + "\n": EscapedQuote, `a,"b\""` + "\n": OpenQuote} {
		unaware := scannerWith(t, BackslashUnknown)
		if got, last := convert(t, unaware, []byte(text), len(text)); last.Status != want || want == EscapedQuote && !unaware.MayHaveEscapes() {
			t.Errorf("%q: got %s and %+v", text, got, last)
		}
	}
}
