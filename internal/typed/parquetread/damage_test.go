package parquetread

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/klauspost/compress/snappy"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"
)

const huge, overLimit = math.MaxInt32, "over the limit of 4.0 MiB"

var (
	seven     = plainPage(1, int32s(7))
	sevenFile = oneColumn(number, 1, seven)
)

// allocatedBy counts the whole process, so no test of this package is parallel.
func allocatedBy(work func()) int64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)

	return int64(after.TotalAlloc - before.TotalAlloc)
}

func checkRefused(t *testing.T, name string, file []byte, want string) {
	t.Run(name, func(t *testing.T) {
		var records []string
		var err error
		allocated := allocatedBy(func() { records, err = readRecords(file, 0) })
		if err == nil || len(records) > 0 || !strings.Contains(err.Error(), want) || errors.Is(err, ErrMemoryLimit) != (want == overLimit) {
			t.Errorf("got %d records and %v, want %q", len(records), err, want)
		}

		if allocated > smallLimits.MaxMemory {
			t.Errorf("%d bytes were allocated", allocated)
		}
	})
}

func TestHugeClaimsAreRefusedWithinTheLimit(t *testing.T) {
	snappyChunk := fields{4: int(format.Snappy)}
	hugeList := rawThrift(append([]byte{thriftList, 0xf0 | thriftStruct}, varints(huge)...))
	megabyte := plainPage(1, snappy.Encode(nil, make([]byte, 1<<20))).with(fields{2: 1 << 20})
	examples := []example{
		{"list", sevenFile.withFooter(fields{2: hugeList}), "invalid metadata"},
		{"string", sevenFile.withFooter(fields{6: rawThrift(varints(thriftBinary, huge))}), "invalid metadata"},
		{"name", oneColumn(intLeaf(strings.Repeat("a", 5<<20), required), 1, seven), overLimit},
		{"depth of metadata", sevenFile.withFooter(fields{99: rawThrift(slices.Concat([]byte{thriftStruct}, bytes.Repeat([]byte{0x1c}, 1e5), make([]byte, 1e5+1)))}), "invalid metadata"},
		{"depth of schema", oneRecord(append(slices.Repeat([]fields{group("g", required, 1)}, maxDepth), number), seven), "nested too deeply"},
		{"elements", sevenFile.withFooter(fields{2: make([]fields, 1e5)}), overLimit},
		{"children", sevenFile.withFooter(fields{2: []fields{group("root", required, huge), number}}), "schema ends too early"},
		{"records", oneColumn(number, 1<<60, seven), "claims 1 value for"},
		{"records of the file", sevenFile.withFooter(fields{3: 1 << 60}), "its row groups have 1"},
		{"records without columns", testFile{rows: 1 << 60}, "has 0 columns"},
		{"chunk", sevenFile.withChunk(fields{7: math.MaxInt64}), "outside of the file"},
		{"stored page", oneColumn(number, 1, seven.with(fields{3: huge})), "ends too early"},
		{"pages together", oneRecord([]fields{intLeaf("a", required), intLeaf("b", required), intLeaf("c", required), number}, megabyte, megabyte, megabyte, megabyte).withChunk(snappyChunk), overLimit},
		{"values", oneColumn(number, huge, plainPage(huge)), "ends before its values"},
		{"values of a page", oneColumn(number, 1, plainPage(huge)).withChunk(fields{5: 1}), "more than its row group"},
		{"text", oneColumn(text, 1, plainPage(1, int32s(huge))), "ends before its values"},
		{"fixed length", oneColumn(leaf("v", required, format.FixedLenByteArray).with(fields{2: huge}), 1, seven), "ends before its values"},
		{"scale", oneColumn(number.as(deprecated.Decimal).with(fields{7: huge, 8: huge}), 1, seven), "not supported"},
		{"run", oneColumn(intLeaf("v", optional), 1, plainPage(1, runs(1<<40, 0))), "claims a run"},
		{"delta block", oneColumn(number, 1, encodedPage(format.DeltaBinaryPacked, 1, varints(1<<40, 1, 1, 0))), "claims a run"},
		{"delta lengths", oneColumn(text, 1, encodedPage(format.DeltaLengthByteArray, 1, varints(128, 4, huge, 0))), "ends before its values"},
		{"prefix", oneColumn(text, 1, encodedPage(format.DeltaByteArray, 1, varints(128, 4, 1, 2*huge, 128, 4, 1, 0))), "wrong length"},
		{"ALP", oneColumn(leaf("v", required, format.Double), 1, encodedPage(format.ALP, 1, []byte{0, 0, 10}, int32s(huge))), overLimit},
		{"dictionary values", oneColumn(text, 1, dictionaryPage(huge, sized("a")), seven), "a dictionary of"},
		{"dictionary bytes", oneColumn(text, 1, dictionaryPage(1, sized("a")).with(fields{2: huge}), seven).withChunk(snappyChunk), overLimit},
		{"one record", oneRecord([]fields{list, group("list", repeated, 1), intLeaf("element", optional)}, plainPage(huge, runs(1, 0, huge-1, 1), runs(huge, 1))), overLimit},
	}

	bombs := compressed(make([]byte, 16<<20), 4, "can't be read as")
	for _, example := range slices.Concat(examples, bombs, compressed(int32s(7), huge, overLimit)) {
		checkRefused(t, example.name, example.file.bytes(), example.want)
	}

	checkRefused(t, "footer", []byte("PAR1\xff\xff\xff\xffPAR1"), "footer claims")
}

func TestBadFilesAreExplained(t *testing.T) {
	uneven := testFile{schema: []fields{group("v", repeated, 2), intLeaf("x", required), intLeaf("y", required)}, rows: 2, columns: [][]testPage{
		{plainPage(2, runs(2, 0), runs(2, 1), int32s(1, 2))}, {oneTwo, oneTwo},
	}}
	examples := []example{
		{"encrypted columns", sevenFile.withFooter(fields{8: fields{}}), "is encrypted"},
		{"summary", sevenFile.withFooter(fields{4: []fields{{1: []fields{{1: "part-0.parquet"}}, 3: 1}}}), "describes other files"},
		{"duplicate name", oneRecord([]fields{group("g", required, 2), number, number}, seven, seven), `"g.v" of the Parquet file occurs twice`},
		{"name", oneColumn(intLeaf("\xff", required), 1, seven), "name that is not UTF-8"},
		{"annotation", oneColumn(number.as(deprecated.UTF8), 1, seven), "STRING stored as INT32"},
		{"type of a chunk", sevenFile.withChunk(fields{1: int(format.Float)}), "has the type FLOAT"},
		{"LZO", sevenFile.withChunk(fields{4: int(format.LZO)}), "LZO, which is not supported"},
		{"encoding", oneColumn(number, 1, encodedPage(99, 1, int32s(7))), "encoding 99"},
		{"checksum", oneColumn(number, 1, seven.with(fields{4: 0})), "wrong checksum"},
		{"index", oneColumn(number, 1, dictionaryPage(1, int32s(7, 8)), encodedPage(format.RLEDictionary, 1, varints(1, 2, 1))), "dictionary lacks"},
		{"level", oneColumn(intLeaf("v", optional), 1, plainPage(1, runs(1, 2), int32s(7))), `column "v": the Parquet file is damaged: the levels`},
		{"columns disagree", uneven, "levels of a value"},
		{"surplus records", oneColumn(intLeaf("v", repeated), 1, oneTwo, oneTwo), "more values than records"},
	}
	for _, example := range append(examples, compressed(int32s(7), 8, "can't be read as")...) {
		checkRefused(t, example.name, example.file.bytes(), example.want)
	}

	checkRefused(t, "empty", nil, "is empty")
	checkRefused(t, "CSV", []byte("id,name\n1,Ada\n"), "not a Parquet file")
	checkRefused(t, "encrypted footer", []byte("PARE12345678PARE"), "is encrypted")

	for file := sevenFile.bytes(); len(file) > magicBytes; file = file[:len(file)-1] {
		checkRefused(t, "truncated", file[:len(file)-1], "truncated")
	}
}

func smallFiles() (files [][]byte) {
	for _, example := range slices.Concat(oldForms(), badRecords(), compressed(int32s(7), 4, "")) {
		if file := example.file.bytes(); len(file) < 1000 {
			files = append(files, file)
		}
	}

	return files
}

// checkAnyBytes demands valid JSON that resuming finds again, or an error that a check has raised.
func checkAnyBytes(t *testing.T, file []byte) {
	records, err := readRecords(file, 0)
	from := (len(records) + 1) / 2
	rest, resumeErr := readRecords(file, from)
	if err := errors.Join(err, resumeErr); errors.Is(err, errPanic) {
		t.Fatalf("%q: %v", file, err)
	}

	for i, record := range records {
		if !strings.HasPrefix(record, "refused: ") && (!json.Valid([]byte(record)) || !utf8.ValidString(record)) {
			t.Fatalf("%q gives %q", file, record)
		}

		if i >= from && (i-from >= len(rest) || rest[i-from] != record) {
			t.Fatalf("%q gives %q, but from record %d %q (%v)", file, records, from, rest, resumeErr)
		}
	}
}

func TestEachByteMayBeWrong(t *testing.T) {
	for _, file := range smallFiles() {
		for i, right := range file {
			for _, file[i] = range []byte{0, right + 1, right + 2, right - 2, 0xff} {
				checkAnyBytes(t, file)
			}

			file[i] = right
		}
	}
}

func FuzzFiles(f *testing.F) {
	for _, file := range smallFiles() {
		f.Add(file)
	}

	f.Fuzz(checkAnyBytes)
}

// FuzzPages keeps the metadata valid, so that all changes reach the decoders.
func FuzzPages(f *testing.F) {
	for physical := range uint8(8) {
		for encoding := range uint8(11) {
			f.Add(physical, encoding, uint8(required), varints(8, 1, 9, 0, 0, 1, 85, 8, 1, 9, 2, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11))
		}
	}

	f.Add(uint8(format.Int32), uint8(format.Plain), uint8(repeated), oneTwo.data)
	f.Fuzz(func(t *testing.T, physical, encoding, repetition uint8, data []byte) {
		element := leaf("v", int(repetition%3), format.Type(physical%8)).with(fields{2: 3})
		pages := []testPage{encodedPage(format.Encoding(encoding%11), 20, data)}
		if format.Encoding(encoding%11) == format.RLEDictionary {
			pages = slices.Insert(pages, 0, dictionaryPage(2, sized("the first", "the second")))
		}

		checkAnyBytes(t, oneColumn(element, 20, pages...).bytes())
	})
}

func FuzzVariants(f *testing.F) {
	f.Add(variantNameA, "\x02\x01\x00\x00\x01\x04")
	f.Add(variantNameA, "\x03\x02\x00\x02\x04\x0c\x01\x05a")
	f.Fuzz(func(t *testing.T, metadata, value string) { checkAnyBytes(t, variantFile(metadata, value).bytes()) })
}
