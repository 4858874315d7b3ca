package file

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// inUTF16 encodes s without a byte order mark.
func inUTF16(s string, order binary.AppendByteOrder) string {
	var out []byte
	for _, u := range utf16.Encode([]rune(s)) {
		out = order.AppendUint16(out, u)
	}

	return string(out)
}

// resumed reads a file in one run, and again from the position after each record. It returns the
// payloads.
func (r *rig) resumed() []string {
	r.Helper()
	var positions []message.Position
	var all []string
	rd := r.mustOpen(message.Position{})
	for {
		b, err := rd.Read(r.Context())
		if errors.Is(err, connectors.ErrEndOfInput) {
			break
		}

		must(r, err)
		for i := range b.Len() {
			all = append(all, string(b.Payload(i)))
			positions = append(positions, b.PositionAfter(i))
		}

		b.Release()
	}

	for i, at := range positions {
		rest, _, err := drain(r, r.mustOpen(at))
		if !errors.Is(err, connectors.ErrEndOfInput) || !slices.Equal(rest, all[i+1:]) {
			r.Errorf("resumed after record %d: %q, %v", i, rest, err)
		}
	}

	return all
}

func TestTextIsDecodedAndResumesInTheMiddle(t *testing.T) {
	t.Parallel()
	const text = "id,name\n1,Müller\n2,\"a\nb 漢字\"\n3,€\n"
	const latin = "id,name\n1,Müller\n2,\"a\nb\"\n3,€\n"
	encoded := func(s string, err error) string {
		must(t, err)
		return s
	}
	windows := encoded(charmap.Windows1252.NewEncoder().String(latin))
	for name, c := range map[string]struct{ encoding, content, want string }{
		"UTF-8":                     {"", text, text},
		"UTF-8 with a mark":         {"windows-1252", "\ufeff" + text, text},
		"UTF-16 LE with a mark":     {"", "\xff\xfe" + inUTF16(text, binary.LittleEndian), text},
		"UTF-16 BE with a mark":     {"utf-16", "\xfe\xff" + inUTF16(text, binary.BigEndian), text},
		"UTF-16 LE without a mark":  {"UTF-16LE", inUTF16(text, binary.LittleEndian), text},
		"UTF-16 BE without a mark":  {"utf-16be", inUTF16(text, binary.BigEndian), text},
		"windows-1252":              {"windows-1252", windows, latin},
		"latin1, as browsers do it": {"latin1", windows, latin},
		"Shift JIS":                 {"shift_jis", encoded(japanese.ShiftJIS.NewEncoder().String("id,name\n1,漢字\n")), "id,name\n1,漢字\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			want := newRig(t, Config{Format: "csv", CSV: CSVConfig{Header: true}}, c.want).resumed()
			if got := newRig(t, Config{Format: "csv", Encoding: c.encoding, CSV: CSVConfig{Header: true}}, c.content).resumed(); !slices.Equal(got, want) || len(got) == 0 {
				t.Errorf("csv: got %q, want %q", got, want)
			}

			want = strings.Split(strings.TrimSuffix(c.want, "\n"), "\n")
			for _, format := range []string{"raw", "normal"} {
				if got := newRig(t, Config{Format: format, Encoding: c.encoding}, c.content).resumed(); !slices.Equal(got, want) {
					t.Errorf("%s: got %q, want %q", format, got, want)
				}
			}
		})
	}
}

// Latin-1 "Müller" became "M\ufffdller" in the output, without an error.
func TestTextInTheWrongEncodingIsABadRecordThatNamesTheOption(t *testing.T) {
	t.Parallel()
	broken := "\xff\xfe" + inUTF16("a\nb", binary.LittleEndian) + "\x00\xd8" + inUTF16("c\nd\n", binary.LittleEndian)
	for name, c := range map[string]struct {
		cfg           Config
		content, want string
		good          []string
	}{
		"csv":  {Config{Format: "csv", CSV: CSVConfig{Header: true}}, "n\na\nM\xfcller\nb\n", "for example windows-1252", []string{`{"n":"a"}`, `{"n":"b"}`}},
		"json": {Config{Format: "strict_json"}, "\"a\"\n\"M\xfcller\"\n\"b\"\n", "for example windows-1252", []string{`"a"`, `"b"`}},
		"raw that is declared to be text": {
			Config{Format: "raw", Encoding: "utf-8"}, "a\nM\xfcller\nb\n", "for example windows-1252", []string{"a", "b"},
		},
		"half a surrogate pair":  {Config{Format: "raw"}, broken, "not valid utf-16le", []string{"a", "d"}},
		"not a character at all": {Config{Format: "raw", Encoding: "windows-1253"}, "a\n\xaa\nb\n", "not valid windows-1253", []string{"a", "b"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, c.cfg, c.content)
			got, _, err := drain(t, r.mustOpen(message.Position{}))
			if !errors.Is(err, connectors.ErrEndOfInput) || !slices.Equal(got, c.good) {
				t.Errorf("%q, %v", got, err)
			}

			if len(r.bad) != 1 || !strings.Contains(r.bad[0].Err.Error(), c.want) || !strings.Contains(r.bad[0].Err.Error(), "set encoding") || r.bad[0].Ordinal != 1 {
				t.Errorf("%+v", r.bad)
			}
		})
	}

	r := newRig(t, Config{Format: "csv", CSV: CSVConfig{Header: true}}, "Stra\xdfe\na\n")
	if _, _, err := drain(t, r.mustOpen(message.Position{})); err == nil || !strings.Contains(err.Error(), "set encoding") {
		t.Errorf("header: %v", err)
	}
}

// Raw lines may hold any bytes, unless the configuration says that they are text.
func TestBytesThatAreNotTextPassAsTheyAre(t *testing.T) {
	t.Parallel()
	r := newRig(t, Config{Format: "raw"}, "\x80\x00\n\xff\n")
	if got, _, _ := drain(t, r.mustOpen(message.Position{})); !slices.Equal(got, []string{"\x80\x00", "\xff"}) || r.bad != nil {
		t.Errorf("%q %+v", got, r.bad)
	}
}

// PowerShell writes UTF-16 into a log that may have been empty for hours.
func TestAnEmptyFileThatIsFollowedMayBecomeUTF16(t *testing.T) {
	t.Parallel()
	r := newRig(t, Config{Format: "raw"}, "")
	rd := r.mustOpen(message.Position{})
	if got, _, err := drain(t, rd); got != nil || !errors.Is(err, connectors.ErrEndOfInput) {
		t.Fatalf("%q, %v", got, err)
	}

	var all []string
	for _, more := range []string{"\xff\xfe" + inUTF16("grün\n", binary.LittleEndian), inUTF16("blau\n", binary.LittleEndian)} {
		write(t, r.path, more)
		got, _, err := drain(t, rd)
		if !errors.Is(err, connectors.ErrEndOfInput) {
			t.Fatal(err)
		}

		all = append(all, got...)
	}

	if !slices.Equal(all, []string{"grün", "blau"}) {
		t.Errorf("%q", all)
	}
}

func TestUTF16ThatIsCutOffIsAnErrorAfterItsGoodRecords(t *testing.T) {
	t.Parallel()
	r := newRig(t, Config{Format: "raw"}, "\xff\xfe"+inUTF16("a\nb\n", binary.LittleEndian)+"\n")
	r.spec.ExitOnEmpty = true
	got, _, err := drain(t, r.mustOpen(message.Position{}))
	if !slices.Equal(got, []string{"a", "b"}) || connectors.Classify(err) != connectors.ClassData || !strings.Contains(err.Error(), "last character is incomplete") {
		t.Errorf("%q, %v", got, err)
	}
}
