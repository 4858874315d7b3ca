package file

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/message"
)

// A pipe delivers what its writer has written so far. A separator that is detected in half a header
// gives wrong columns, or an error about a quote.
func TestSeparatorIsNotTakenFromHalfAHeaderInAPipe(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"ids;name\n1;x\n", "a,b;\"c\";d;e\n1;2;3;4\n", "\xef\xbb\xbf\"a;\nb\"|c\n1|2\n"} {
		whole := newRig(t, Config{Format: "csv", CSV: CSVConfig{Header: true, Separator: "auto"}}, text)
		want, _, err := drain(t, whole.mustOpen(message.Position{}))
		if !errors.Is(err, connectors.ErrEndOfInput) || len(want) != 1 {
			t.Fatalf("%q, %v", want, err)
		}

		if got := readInSteps(t, whole.cfg, text); !slices.Equal(got, want) {
			t.Errorf("byte by byte %q, at once %q", got, want)
		}
	}
}

func TestByteOrderMarkInPiecesIsNoDataInAPipe(t *testing.T) {
	t.Parallel()
	for _, cfg := range []Config{rawLines, csvFile, {Format: "csv", CSV: CSVConfig{Columns: []string{"a"}}}} {
		want := []string{"x"}
		text := "\xef\xbb\xbfx\n"
		if cfg.Format == "csv" {
			want[0] = `{"a":"x"}`
			if cfg.CSV.Header {
				text = "\xef\xbb\xbfa\nx\n"
			}
		}

		if got := readInSteps(t, cfg, text); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", cfg.Format, got, want)
		}
	}
}

func TestJSONAndUTF16InPiecesAreReadFromAPipe(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][]string{
		"[\n {\"a\": 1},\n {\"a\": 2}\n]\n":                        {`{"a":1}`, `{"a":2}`},
		"{\"a\": 1}\n{\"a\": 2}\n":                                 {`{"a": 1}`, `{"a": 2}`},
		"\xff\xfe" + inUTF16("ü𝄞\nx\n", binary.LittleEndian):       {"ü𝄞", "x"},
		"\xfe\xff" + inUTF16("[{\"a\": \"ü\"}]", binary.BigEndian): {`{"a":"ü"}`},
	} {
		if got := readInSteps(t, Config{Format: "auto"}, text); !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

// readInSteps reads text from a pipe. The next byte is written only after the previous ones were
// read.
func readInSteps(t *testing.T, cfg Config, text string) []string {
	t.Helper()
	r, s := fifo(t, cfg)
	rd, err := r.openPipe(s, message.Position{})
	if err != nil {
		t.Fatal(err)
	}
	defer rd.Close()
	w, err := os.OpenFile(r.path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}

	go func() {
		defer w.Close()
		for i := range len(text) {
			fmt.Fprint(w, text[i:i+1])
			for left := 1; left > 0; left, _ = unix.IoctlGetInt(int(w.Fd()), unix.TIOCINQ) {
				runtime.Gosched()
			}
		}
	}()
	got, _, err := drain(t, rd.(*records.Reader))
	if !errors.Is(err, connectors.ErrEndOfInput) {
		t.Fatal(err)
	}

	return got
}

// If the reader of a pipe stops at the first end, records of later writers are lost.
func TestAFollowedPipeIsReadOnWhenAnotherWriterComes(t *testing.T) {
	t.Parallel()
	for _, c := range []compress.Codec{compress.None, compress.Gzip, compress.Zstd} { // lz4 buffers 64 KiB
		r, s := fifo(t, Config{Format: "raw", Compression: string(c)})
		r.spec.ExitOnEmpty = false
		rd, err := r.openPipe(s, message.Position{})
		if err != nil {
			t.Fatal(err)
		}

		for i := range 3 {
			text, want := rows(1000*i, 1000)
			done := make(chan error)
			go func() {
				if c != compress.None {
					text = string(pack(t, c, text))
				}

				done <- os.WriteFile(r.path, []byte(text), 0) // opens and closes it
			}()
			for len(want) > 0 {
				b, err := rd.Read(t.Context())
				if err != nil {
					t.Fatalf("%s: writer %d: %v", c, i, err)
				}

				for j := range b.Len() {
					if string(b.Payload(j)) != want[0] {
						t.Fatalf("%s: writer %d: %q, want %q", c, i, b.Payload(j), want[0])
					}

					want = want[1:]
				}

				b.Release()
			}

			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}

		rd.Close()
	}
}
