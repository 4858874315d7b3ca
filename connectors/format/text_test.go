package format

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestEncodingNames(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"", "UTF-8", "utf-16", "latin1", "iso-8859-15", "cp1252", "IBM850", "gbk", "big5", "euc-kr", "macintosh"} {
		if _, err := newDecoder(name); err != nil {
			t.Error(err)
		}
	}

	for _, name := range []string{"utf-9", "utf-32", "hz-gb-2312", "ebcdic"} {
		if d, err := newDecoder(name); err == nil {
			t.Errorf("%s: %T", name, d)
		}
	}
}

// readAll reads a text to its end, a few bytes at a time.
func readAll(f io.Reader, step int) (out []byte, err error) {
	for p := make([]byte, max(step, utf8.UTFMax)); ; {
		n, err := f.Read(p)
		out = append(out, p[:n]...)
		if errors.Is(err, io.EOF) {
			return out, nil
		}

		if err != nil {
			return out, err
		}
	}
}

func FuzzUTF16AgreesWithTheStandardLibrary(f *testing.F) {
	f.Add([]byte("a\x00\xfc\x00\x34\xd8\x1e\xdd\n\x00"), uint8(1))
	f.Add([]byte("\x00\xd8\x00\xd8\x1e\xddx\x00"), uint8(9))
	f.Add([]byte("\xfd\xff\x00\xdc"), uint8(5))
	f.Fuzz(func(t *testing.T, in []byte, step uint8) {
		in = in[:len(in)&^1]
		// TestTextIsDecodedAndResumesInTheMiddle pins a byte order mark.
		if name, _ := markedEncoding(in); name != "" {
			return
		}

		units := make([]uint16, len(in)/2)
		for i := range units {
			units[i] = binary.LittleEndian.Uint16(in[2*i:])
		}

		var found Findings
		got, err := readAll(newTranscoder(iotest.HalfReader(bytes.NewReader(in)), "utf-16le", &found), int(step))
		if errors.Is(err, ErrTorn) {
			if last := rune(units[len(units)-1]); !utf16.IsSurrogate(last) {
				t.Fatalf("%x: %v", in, err)
			}

			return
		}

		// For invalid input, one decoder writes U+FFFD, and the other one a byte that is not
		// UTF-8. TestTextInTheWrongEncodingIsABadRecordThatNamesTheOption pins that.
		if want := string(utf16.Decode(units)); err != nil || string([]rune(string(got))) != want {
			t.Fatalf("%x: got %q, want %q, %v", in, got, want, err)
		}
	})
}

func FuzzArraysAgreeWithEncodingJSON(f *testing.F) {
	for _, s := range []string{`[{"a":1},{"b":[1,{"c":"]}"}]}]`, "[\n1,\n\"\\\\\\\"\"]", "[\n true , null ]", `[{} {}]`, `[]`, "{\n\"a\": 1}"} {
		f.Add([]byte(s), uint8(3))
	}

	f.Fuzz(func(t *testing.T, in []byte, step uint8) {
		var elements []json.RawMessage
		valid := json.Unmarshal(in, &elements) == nil && elements != nil
		var found Findings
		got, err := readAll(newValueSplitter(iotest.HalfReader(bytes.NewReader(in)), &found), int(step))
		if whole, werr := readAll(newValueSplitter(bytes.NewReader(in), new(Findings)), 1<<10); string(whole) != string(got) || (err == nil) != (werr == nil) {
			t.Fatalf("%q: %q in steps, %q at once (%v, %v)", in, got, whole, err, werr)
		}

		if !found.Values.Load() {
			if err != nil || string(got) != string(in) {
				t.Fatalf("%q: lines became %q, %v", in, got, err)
			}

			return
		}

		// TestABadElementOfAnArrayCostsItselfAlone and TestAnArrayThatIsCutOffIsAnErrorAfterItsGoodRecords pin these.
		if !valid {
			return
		}

		var want bytes.Buffer
		for _, e := range elements {
			must(t, json.Compact(&want, e))
			want.WriteByte('\n')
		}

		if err != nil || string(got) != want.String() {
			t.Fatalf("%q: got %q, want %q, %v", in, got, want.String(), err)
		}
	})
}

func TestSeparatorIsTheOneThatFitsTheFirstTwoRecords(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]byte{
		"a;b\n1;2,5\n":                     ';',
		"id,options (a;b;c)\n1,a\n":        ',',
		"id,name|alias|nick\r\n1,x|y|z\n":  ',',
		"a|b\n\n\"x;\n|\"|2\n":             '|',
		"a;b\n":                            ';',
		"a\n1\n":                           ',',
		"\"a;b;c\",d\n\"1;2;3\",\"4;5\"\n": ',',
	} {
		if got, ok := DetectSeparator([]byte(text), '"', true); !ok || got != want {
			t.Errorf("%q: %q, %v", text, got, ok)
		}
	}

	if _, ok := DetectSeparator([]byte("a;b\n1"), '"', false); ok {
		t.Error("half a record decided")
	}
}
