package parquetread

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/spill"
)

func newArea(t *testing.T) *spill.Area {
	area := new(spill.Area)
	t.Cleanup(area.Close)

	return area
}

func (p testPage) withSnappy() testPage {
	p.data = snappy.Encode(nil, p.data)
	return p.with(fields{3: len(p.data)})
}

// wideFile has two equal row groups of texts. Each column has a dictionary, and then plain pages of both
// versions. Noise after the values gives the pages random sizes.
func wideFile(columns int) (file []byte, records []string) {
	source := rand.NewChaCha8([32]byte{})
	noise := func() []byte {
		data := make([]byte, rand.New(source).IntN(100<<10))
		_, _ = source.Read(data)

		return data
	}

	built, cells := testFile{rows: 6, groups: 2, chunk: fields{4: int(format.Snappy)}}, make([][]string, 6)
	for i := range columns {
		a, b, c, d := fmt.Sprint("a", i), fmt.Sprint("b", i), fmt.Sprint("c", i), fmt.Sprint("d", i)
		for row, value := range []string{a, a, b, c, d, a} {
			cells[row] = append(cells[row], fmt.Sprintf("%q:%q", a, value))
		}

		values, levels := append(sized(d, a), noise()...), varints(2, 1, 2, 1)
		stored := slices.Concat(levels, snappy.Encode(nil, values))
		built.schema = append(built.schema, text.with(fields{3: optional, 4: a}))
		built.columns = append(built.columns, []testPage{
			dictionaryPage(1, append(sized(a), noise()...)).withSnappy(),
			encodedPage(format.RLEDictionary, 2, runs(2, 1), varints(1, 4, 0)).withSnappy(),
			plainPage(2, runs(2, 1), sized(b, c), noise()).withSnappy(),
			{fields{1: int(format.DataPageV2), 2: len(levels) + len(values), 3: len(stored), 8: fields{1: 2, 5: len(levels)}}, stored, 2},
		})
	}

	for _, row := range slices.Repeat(cells, 2) {
		records = append(records, "{"+strings.Join(row, ",")+"}")
	}

	return built.bytes(), records
}

func readWith(file []byte, from int, options Options) (records []string, _ error) {
	reader, err := Open(bytes.NewReader(file), int64(len(file)), typed.Place{Record: int64(from)}, options)
	if err != nil {
		return nil, err
	}
	defer reader.Close()

	for {
		record, err := reader.Next(nil)
		if err != nil {
			return records, err
		}

		records = append(records, string(record))
	}
}

func TestPagesBeyondTheLimitGoToDisk(t *testing.T) {
	file, want := wideFile(70)
	for _, from := range []int{0, 3, 7} {
		area := newArea(t)
		if got, err := readWith(file, from, Options{MaxMemory: 1 << 20, Spill: area}); err != io.EOF || !slices.Equal(got, want[from:]) {
			t.Errorf("from record %d: got %.50q (%v)", from, got, err)
		}

		area.Close()
	}
}

func TestWithoutADiskAFileIsRefusedBeforeItsFirstRecord(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir()+"/missing")

	large := plainPage(1, int32s(7), make([]byte, 1<<20)).withSnappy()
	built := testFile{rows: 2, chunk: fields{4: int(format.Snappy), 6: 1 << 20}}
	for i := range 70 {
		built.schema, built.columns = append(built.schema, intLeaf(fmt.Sprint(i), required)), append(built.columns, []testPage{seven.withSnappy(), large})
	}

	file := built.bytes()
	if got, err := readWith(file, 0, Options{MaxMemory: 4 << 20, Spill: newArea(t)}); len(got) > 0 || !errors.Is(err, ErrMemoryLimit) {
		t.Errorf("got %d records and %v", len(got), err)
	}

	needed := NeededMemory(bytes.NewReader(file), int64(len(file)), 4<<20)
	for _, limit := range []int64{needed, 80 << 20} {
		if got, err := readWith(file, 0, Options{MaxMemory: limit, Spill: newArea(t)}); len(got) != 2 || err != io.EOF || limit == 0 || limit > 160<<20 {
			t.Errorf("with %d bytes: got %d records and %v", limit, len(got), err)
		}
	}
}

func TestAFalseSizeTakesNoMemoryWithADisk(t *testing.T) {
	for _, example := range compressed(int32s(7), 256<<20, "damaged") {
		var err error
		area := newArea(t)
		allocated := allocatedBy(func() { _, err = readWith(example.file.bytes(), 0, Options{MaxMemory: 4 << 20, Spill: area}) })
		if area.Close(); !strings.Contains(err.Error(), example.want) || allocated > 4<<20 {
			t.Errorf("%s: %v, with %d bytes", example.name, err, allocated)
		}
	}
}
