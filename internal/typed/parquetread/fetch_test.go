package parquetread

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"testing"

	"github.com/mqbridge/mqb/internal/typed"
)

// remoteFile counts requests, and can fail one.
type remoteFile struct {
	data                     []byte
	requests, bytes, largest int
	failAt                   int
	err                      error
}

func (f *remoteFile) ReadAt(p []byte, offset int64) (int, error) {
	f.requests, f.bytes, f.largest = f.requests+1, f.bytes+len(p), max(f.largest, len(p))
	if f.requests == f.failAt {
		return len(p) / 2, f.err
	}

	return bytes.NewReader(f.data).ReadAt(p, offset)
}

// grid is the shape of a file whose values are the numbers of their records within the row group.
type grid struct{ columns, groups, pages, pageRows int }

func (g grid) rows() int { return g.groups * g.pages * g.pageRows }

func (g grid) build() *remoteFile {
	numbers := make([]int32, g.pages*g.pageRows)
	for i := range numbers {
		numbers[i] = int32(i)
	}

	var pages []testPage
	for part := range slices.Chunk(numbers, g.pageRows) {
		pages = append(pages, plainPage(len(part), int32s(part...)))
	}

	file := testFile{rows: len(numbers), groups: g.groups}
	for i := range g.columns {
		file.schema, file.columns = append(file.schema, intLeaf(fmt.Sprint("c", i), required)), append(file.columns, pages)
	}

	return &remoteFile{data: file.bytes()}
}

// read checks the last column of each record.
func (g grid) read(file *remoteFile, from int, options Options) error {
	reader, err := Open(file, int64(len(file.data)), typed.Place{Record: int64(from)}, options)
	if err != nil {
		return err
	}
	defer reader.Close()

	var record, want []byte
	for i := from; i < g.rows(); i++ {
		if record, err = reader.Next(record[:0]); err != nil {
			if _, again := reader.Next(nil); again != err || reader.Place().Record != int64(i) {
				return fmt.Errorf("the reader has continued after %v", err)
			}

			return err
		}

		want = append(strconv.AppendInt(append(want[:0], ':'), int64(i%(g.pages*g.pageRows)), 10), '}')
		if !bytes.HasSuffix(record, want) {
			return fmt.Errorf("record %d is %s", i, record)
		}
	}

	return nil
}

func TestRequestsAreFewAndBounded(t *testing.T) {
	for name, shape := range map[string]grid{
		"small file":       {3, 2, 2, 10},
		"2,000 columns":    {2000, 2, 1, 400},
		"small row groups": {3, 1000, 1, 500},
		"small pages":      {2, 1, 2000, 400},
	} {
		file := shape.build()
		if err := shape.read(file, 0, Options{}); err != nil || file.requests > 1+len(file.data)>>20 || file.bytes > len(file.data) {
			t.Errorf("%s: %d requests for %d of %d bytes (%v)", name, file.requests, file.bytes, len(file.data), err)
		}
	}

	file := &remoteFile{data: oneColumn(number, 1, plainPage(1, make([]byte, 20<<20))).bytes()}
	if err := (grid{1, 1, 1, 1}).read(file, 0, Options{}); err != nil || file.largest > 16<<20 {
		t.Errorf("a large page: a request for %d bytes (%v)", file.largest, err)
	}
}

func TestResumingReadsNoEarlierRowGroup(t *testing.T) {
	shape := grid{2, 10, 10, 5000}
	file := shape.build()
	if err := shape.read(file, shape.rows()-12345, Options{}); err != nil || file.bytes > len(file.data)/9 {
		t.Errorf("%d of %d bytes were read (%v)", file.bytes, len(file.data), err)
	}
}

func TestTenTimesTheRowsAllocateNoMore(t *testing.T) {
	for name, shapes := range map[string][2]grid{
		"one row group":   {{2, 1, 50, 1000}, {2, 1, 500, 1000}},
		"many row groups": {{2, 1000, 1, 10}, {2, 10000, 1, 10}},
	} {
		var allocated [2]int64
		for i, shape := range shapes {
			file := shape.build()
			allocated[i] = allocatedBy(func() {
				if err := shape.read(file, 0, Options{MaxMemory: 512 << 10}); err != nil {
					t.Fatal(err)
				}
			})
		}

		if allocated[1] > allocated[0]*5/4 {
			t.Errorf("%s: %d bytes were allocated", name, allocated)
		}
	}
}

func TestErrorsOfTheFileStayRecognizable(t *testing.T) {
	shape, options := grid{2, 2, 10, 1000}, Options{MaxMemory: 64 << 10}
	healthy := shape.build()
	if err := shape.read(healthy, 0, options); err != nil {
		t.Fatal(err)
	}

	broken := &url.Error{Op: "Get", Err: io.EOF}
	for request := range healthy.requests {
		for cause, want := range map[error]error{broken: broken, io.EOF: io.ErrUnexpectedEOF} {
			err := shape.read(&remoteFile{data: healthy.data, failAt: request + 1, err: cause}, 0, options)
			if !errors.Is(err, want) || errors.Is(err, io.EOF) || errors.As(err, new(*url.Error)) != (cause == broken) {
				t.Fatalf("request %d: got %v, want %v", request, err, want)
			}
		}
	}
}

func TestOneLargeColumnKeepsItsBuffer(t *testing.T) {
	shape, pageBytes := grid{20, 50, 1, 1}, 200<<10
	built := oneColumn(number, 1, plainPage(1, make([]byte, pageBytes)))
	built.groups = shape.groups
	for i := range shape.columns - 1 {
		built.schema = append(built.schema, intLeaf(fmt.Sprint("c", i), required))
		built.columns = append(built.columns, []testPage{plainPage(1, int32s(0))})
	}

	file := &remoteFile{data: built.bytes()}
	allocated := allocatedBy(func() {
		if err := shape.read(file, 0, Options{MaxMemory: 4 << 20}); err != nil {
			t.Fatal(err)
		}
	})
	if allocated > int64(10*pageBytes) {
		t.Errorf("%d bytes were allocated for %d pages", allocated, shape.groups)
	}
}
