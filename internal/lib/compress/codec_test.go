package compress

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"testing"
	"testing/iotest"
)

func pack(t *testing.T, c Codec, members ...string) []byte {
	t.Helper()
	z, err := NewWriter(c)
	if err != nil {
		t.Fatal(err)
	}

	var out bytes.Buffer
	for _, m := range members {
		z.Reset(&out)
		if _, err := z.Write([]byte(m)); err != nil {
			t.Fatal(err)
		}

		if err := z.Close(); err != nil {
			t.Fatal(err)
		}
	}

	return out.Bytes()
}

func unpack(t *testing.T, c Codec, b []byte) (string, error) {
	t.Helper()
	d, err := NewReader(c, bytes.NewReader(b), MaxWindow)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	got, err := io.ReadAll(d)
	return string(got), err
}

var codecs = []Codec{Gzip, Zstd, LZ4}

func TestMembersOneBehindAnother(t *testing.T) {
	t.Parallel()
	var long bytes.Buffer
	for i := range 300_000 {
		fmt.Fprintf(&long, `{"id":%d,"x":%d}`+"\n", i, i*7919%100_003)
	}

	for _, c := range codecs {
		for name, members := range map[string][]string{
			"one": {"a\n"}, "several": {"a\n", long.String(), "c\n", ""}, "empty ones": {"", "a\n", "", "b\n"}, "none": nil,
		} {
			var want string
			for _, m := range members {
				want += m
			}

			b := pack(t, c, members...)
			got, err := unpack(t, c, b)
			if err != nil || got != want {
				t.Errorf("%s, %s: %d bytes and %v, want %d", c, name, len(got), err, len(want))
			}

			d, _ := NewReader(c, iotest.HalfReader(bytes.NewReader(b)), MaxWindow)
			if again, err := io.ReadAll(d); err != nil || string(again) != want {
				t.Errorf("%s, %s, in small reads: %d bytes and %v, want %d", c, name, len(again), err, len(want))
			}

			_ = d.Close()
		}
	}
}

// A file that ends inside a member must not look like a shorter, complete file.
func TestACompressedFileThatWasCutIsNotAShorterOne(t *testing.T) {
	t.Parallel()
	var text bytes.Buffer
	for i := range 120_000 {
		fmt.Fprintf(&text, `{"id":%d,"x":%d}`+"\n", i, i*7919%100_003)
	}

	for _, c := range codecs {
		first := pack(t, c, "first\n")
		b := append(bytes.Clone(first), pack(t, c, text.String())...)
		step := max(1, (len(b)-len(first))/20)
		between := map[int]bool{} // where a block of lz4 begins: only the end is missing
		if c == LZ4 {
			for at := len(first) + 7; at < len(b)-8; {
				between[at] = true
				at += 4 + int(binary.LittleEndian.Uint32(b[at:])&^(1<<31))
			}

			if len(between) < 3 {
				t.Fatalf("%d blocks of lz4 found", len(between))
			}
		}

		for n := 1; n < len(b); n++ {
			if n == len(first) || n > len(first)+32 && n < len(b)-12 && n%step != 0 && !between[n] {
				continue
			}

			if got, err := unpack(t, c, b[:n]); err == nil {
				t.Fatalf("%s cut to %d of %d bytes: %d bytes of text without an error", c, n, len(b), len(got))
			}
		}
	}
}

func TestCodecFromTheKeyOrThePath(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		key, path string
		want      Codec
	}{
		{"", "a.jsonl", None}, {"", "a.jsonl.gz", Gzip}, {"", "a.zst", Zstd}, {"", "x/a.csv.lz4", LZ4},
		{"none", "a.gz", None}, {"zstd", "a.gz", Zstd}, {"lz4", "a", LZ4},
	} {
		if got, err := Of(x.key, x.path); err != nil || got != x.want {
			t.Errorf("%q %q: %v, %v, want %v", x.key, x.path, got, err, x.want)
		}
	}

	if _, err := Of("brotli", "a"); err == nil {
		t.Error("brotli was taken")
	}
}
