package parquetread

import (
	"bufio"
	"bytes"
	"hash/crc32"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/parquet-go/parquet-go/format"
)

func TestPageLargerThanTheLimit(t *testing.T) {
	page := plainPage(1, int32s(7), make([]byte, 5<<20))
	checksum := int(crc32.ChecksumIEEE(page.data))
	page = page.with(fields{4: checksum})

	// The end is a copy of the start, which a stream has forgotten by then.
	far := append(varints(2<<20+64), 62<<2, 0xff, 0xff, 0x1f)
	far = append(append(append(far, page.data[:2<<20]...), 63<<2|3), int32s(2<<20)...)
	farFile := oneColumn(number, 1, plainPage(1, far).with(fields{2: 2<<20 + 64})).withChunk(fields{4: int(format.Snappy)}).bytes()

	checkExamples(t, []example{{"between others", oneColumn(number, 4, seven, page, page, seven), `{"v":7} {"v":7} {"v":7} {"v":7}`}})
	checkRefused(t, "checksum", oneColumn(number, 1, page.with(fields{4: checksum ^ 1})).bytes(), "wrong checksum")
	checkRefused(t, "far copy", farFile, overLimit)

	remote := &remoteFile{data: oneColumn(number, 1, page).bytes(), failAt: 4, err: os.ErrDeadlineExceeded}
	if err := (grid{1, 1, 1, 1}).read(remote, 0, smallLimits); err != (readError{remote.err}) {
		t.Errorf("a failed request: %v", err)
	}
}

func TestRowGroupAfterAStreamedPage(t *testing.T) {
	small := plainPage(1, snappy.Encode(nil, int32s(7))).with(fields{2: 4})
	large := plainPage(1, snappy.Encode(nil, make([]byte, 3<<20))).with(fields{2: 3 << 20})
	built := oneRecord([]fields{intLeaf("a", required), number}, small, large).withChunk(fields{4: int(format.Snappy)})
	built.groups = 2

	// The page is streamed, and leaves so much memory that the columns keep their buffers.
	if err := (grid{2, 2, 1, 1}).read(&remoteFile{data: built.bytes()}, 0, Options{MaxMemory: 6 << 20}); err != nil {
		t.Error(err)
	}
}

func FuzzSnappyStreamAgreesWithTheLibrary(f *testing.F) {
	f.Add(snappy.Encode(nil, []byte(strings.Repeat("abcabcabd and more", 500))))
	f.Add([]byte("\x09\xf0\x01ab\x01\x02\x0b\x01\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, block []byte) {
		size, err := snappy.DecodedLen(block)
		// TestPageLargerThanTheLimit pins a copy from further back.
		if err != nil || size > snappyHistory {
			return
		}

		stream, err := newSnappyStream(bufio.NewReader(bytes.NewReader(block)), size)
		if err != nil {
			t.Fatal(err)
		}

		got, err := io.ReadAll(stream)
		want, wantErr := snappy.DecodeStrict(nil, block)
		if isSound := err == nil && len(got) == size; isSound != (wantErr == nil) || isSound && !bytes.Equal(got, want) {
			t.Fatalf("got %q (%v), want %q (%v)", got, err, want, wantErr)
		}
	})
}
