package parquetread

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/alp"
	"github.com/parquet-go/parquet-go/format"
	"github.com/pierrec/lz4/v4"
)

const tooLarge = "refused: the record is too large: the limit is 64.0 KiB (max_record_bytes)"

var (
	number = intLeaf("v", required)
	text   = leaf("v", required, format.ByteArray).as(deprecated.UTF8)
	list   = group("v", required, 1).as(deprecated.List)
	// oneTwo is the list [1, 2], without optional fields.
	oneTwo = plainPage(2, runs(1, 0, 1, 1), runs(2, 1), int32s(1, 2))
)

type example struct {
	name string
	file testFile
	want string
}

func oldForms() []example {
	x, y, long := intLeaf("x", required), intLeaf("y", required), leaf("v", required, format.Int64)
	value := func(element fields, data []byte) testFile { return oneColumn(element, 1, plainPage(1, data)) }
	int96 := func(julianMicros int64) testFile {
		nanos := binary.LittleEndian.AppendUint64(nil, uint64(julianMicros%86400e6*1e3))
		return value(leaf("v", required, format.Int96), append(nanos, int32s(int32(julianMicros/86400e6))...))
	}
	epoch := int64(2440588 * 86400e6)
	floats, _ := new(alp.Encoding).EncodeDouble(nil, []float64{1.25, 1e300})

	return []example{
		{"repeated scalar", oneColumn(intLeaf("v", repeated), 1, oneTwo), `{"v":[1,2]}`},
		{"repeated group", oneRecord([]fields{group("v", repeated, 1), x}, oneTwo), `{"v":[{"x":1},{"x":2}]}`},
		{"list of two levels", oneRecord([]fields{list, intLeaf("x", repeated)}, oneTwo), `{"v":[1,2]}`},
		{"list with other names", oneRecord([]fields{list, group("bag", repeated, 1), x}, oneTwo), `{"v":[1,2]}`},
		{"list of array", oneRecord([]fields{list, group("array", repeated, 1), x}, oneTwo), `{"v":[{"x":1},{"x":2}]}`},
		{"list of tuple", oneRecord([]fields{list, group("v_tuple", repeated, 1), x}, oneTwo), `{"v":[{"x":1},{"x":2}]}`},
		{"list of pairs", oneRecord([]fields{list, group("e", repeated, 2), x, y}, oneTwo, oneTwo), `{"v":[{"x":1,"y":1},{"x":2,"y":2}]}`},
		{"list of lists", oneRecord([]fields{list, group("array", repeated, 1).as(deprecated.List), intLeaf("array", repeated)},
			plainPage(3, runs(1, 0, 1, 2, 1, 1), runs(3, 2), int32s(1, 2, 3))), `{"v":[[1,2],[3]]}`},
		{"list across pages", oneColumn(intLeaf("v", repeated), 2, oneTwo, plainPage(0), plainPage(2, runs(1, 1, 1, 0), runs(1, 1, 1, 0), int32s(3))), `{"v":[1,2,3]} {"v":[]}`},
		{"MAP_KEY_VALUE", oneRecord([]fields{list.as(deprecated.MapKeyValue), group("map", repeated, 2), x, y}, oneTwo, oneTwo), `{"v":{"1":1,"2":2}}`},
		{"map without values", oneRecord([]fields{list.as(deprecated.Map), group("map", repeated, 1), x}, oneTwo), `{"v":[1,2]}`},
		{"struct as key", oneRecord([]fields{list.as(deprecated.Map), group("map", repeated, 2), group("key", required, 1), x, y}, oneTwo, oneTwo), `{"v":{"{\"x\":1}":1,"{\"x\":2}":2}}`},
		{"BIT_PACKED", oneColumn(intLeaf("v", optional), 2, plainPage(2, []byte{0x40}, int32s(7)).with(fields{5: fields{1: 2, 3: int(format.BitPacked)}})), `{"v":null} {"v":7}`},
		{"UINT_32", value(number.as(deprecated.Uint32), int32s(-1)), `{"v":4294967295}`},
		{"DECIMAL", value(text.as(deprecated.Decimal).with(fields{7: 2, 8: 4}), sized("\xff")), `{"v":"-0.01"}`},
		{"TIME_MILLIS", value(number.as(deprecated.TimeMillis), int32s(1)), `{"v":"00:00:00.001"}`},
		{"TIME_MICROS", value(long.as(deprecated.TimeMicros), int32s(1, 0)), `{"v":"00:00:00.000001"}`},
		{"TIMESTAMP_MILLIS", value(long.as(deprecated.TimestampMillis), int32s(-1, -1)), `{"v":"1969-12-31T23:59:59.999Z"}`},
		{"TIMESTAMP_MICROS", value(long.as(deprecated.TimestampMicros), int32s(1, 0)), `{"v":"1970-01-01T00:00:00.000001Z"}`},
		{"last date", value(number.as(deprecated.Date), int32s(huge)), `{"v":"5881580-07-11"}`},
		{"first date", value(number.as(deprecated.Date), int32s(-huge-1)), `{"v":"5877642-06-23 BC"}`},
		{"first timestamp", value(long.as(deprecated.TimestampMicros), int32s(0, -huge-1)), `{"v":"290309-12-21T19:59:05.224192Z BC"}`},
		{"our own infinity", value(number.as(deprecated.Date), int32s(huge)).withFooter(fields{6: "mqb version 1"}), `{"v":"infinity"}`},
		{"our own last nanosecond", value(long.with(fields{10: fields{8: fields{2: fields{3: fields{}}}}}), int32s(-1, huge)).withFooter(fields{6: "mqb version 1"}),
			`{"v":"2262-04-11T23:47:16.854775807"}`},
		{"BSON", value(text.as(deprecated.Bson), sized("a")), `{"v":"YQ=="}`},
		{"type of the future", value(number.with(fields{10: fields{999: fields{}}}), int32s(1)), `{"v":1}`},
		{"INT96 beyond nanoseconds", int96(epoch + 253402214400e6), `{"v":"9999-12-31T00:00:00"}`},
		{"INT96 that overflowed in Spark", int96(epoch + (1<<63 - 1)), `{"v":"294247-01-10T04:00:54.775807"}`},
		{"ALP", oneColumn(leaf("v", required, format.Double), 2, encodedPage(format.ALP, 2, floats)), `{"v":1.25} {"v":1e+300}`},
		{"DELTA_BYTE_ARRAY", oneColumn(text, 2, encodedPage(format.DeltaByteArray, 2, varints(128, 1, 2, 0, 2, 0), varints(128, 1, 2, 2, 0, 0), []byte("ab"))), `{"v":"a"} {"v":"ab"}`},
	}
}

const variantNameA = "\x01\x01\x00\x01a"

func variantFile(metadata string, values ...string) testFile {
	schema := []fields{group("v", required, 2).with(fields{10: fields{16: fields{}}}), leaf("metadata", required, format.ByteArray), leaf("value", required, format.ByteArray)}
	names := bytes.Repeat(sized(metadata), len(values))

	return testFile{schema: schema, rows: len(values), columns: [][]testPage{{plainPage(len(values), names)}, {plainPage(len(values), sized(values...))}}}
}

func badRecords() []example {
	const notUTF8 = `refused: the field "v" has text that is not UTF-8`

	// Both elements of each array are the same bytes, so each level doubles the JSON.
	doubling := func(depth int) string {
		value := "\x00"
		for range depth {
			value = "\x0f\x02" + string(int32s(0, 0, int32(len(value)))) + value
		}

		return value
	}
	badVariant := `refused: the field "v.value" ` + errVariant.Error()

	return []example{
		{"text", oneColumn(text, 3, plainPage(3, sized("a", "\xff", "b"))), `{"v":"a"} ` + notUTF8 + ` {"v":"b"}`},
		{"text in a dictionary", oneColumn(text, 4, dictionaryPage(2, sized("a", "\xff")), encodedPage(format.RLEDictionary, 4, []byte{1, 3, 0b0010})),
			`{"v":"a"} ` + notUTF8 + ` {"v":"a"} {"v":"a"}`},
		{"text in a list", oneColumn(text.with(fields{3: repeated}), 2, plainPage(4, runs(1, 0, 2, 1, 1, 0), runs(4, 1), sized("a", "\xff", "b", "c"))), notUTF8 + ` {"v":["c"]}`},
		{"JSON", oneColumn(text.as(deprecated.Json), 3, plainPage(3, sized(`1,"admin":true`, "1\n", "[\n1]"))),
			`refused: the field "v" has the type JSON, but its value is not valid JSON {"v":1} {"v":[1]}`},
		{"decimal", oneColumn(text.as(deprecated.Decimal), 2, plainPage(2, sized(strings.Repeat("a", 513), "a"))), `refused: the field "v" ` + errDecimalSize.Error() + ` {"v":"97"}`},
		{"null key", oneRecord([]fields{list.as(deprecated.Map), group("map", repeated, 2), intLeaf("key", optional), number}, oneTwo, oneTwo),
			`refused: the field "v.map.key" is null, but it is the key of a map`},
		{"long text", oneColumn(text, 2, plainPage(2, sized(strings.Repeat("a", 64<<10-len(`{"v":""}`)+1), "b"))), tooLarge + ` {"v":"b"}`},
		{"long list", oneColumn(text.with(fields{3: repeated}), 2, dictionaryPage(2, sized(strings.Repeat("a", 1000), "b")),
			encodedPage(format.RLEDictionary, 20001, runs(1, 0, 19999, 1, 1, 0), runs(20001, 1), varints(1, 2*20000, 0, 2, 1))), tooLarge + ` {"v":["b"]}`},
		{"variants", variantFile(variantNameA, "\x18\x01", doubling(300), doubling(60), "\x02\x01\x00\x00\x01\x04"), badVariant + " " + badVariant + " " + tooLarge + ` {"v":{"a":true}}`},
	}
}

// compressed returns a file for each codec. Its page has data, and claims a size.
func compressed(data []byte, claimed int, want string) (examples []example) {
	add := func(name string, codec format.CompressionCodec, stored []byte) {
		file := oneColumn(number, 1, plainPage(1, stored).with(fields{2: claimed})).withChunk(fields{4: int(codec)})
		examples = append(examples, example{name, file, want})
	}

	var buffer bytes.Buffer
	stream := func(w io.WriteCloser) []byte {
		buffer.Reset()
		w.Write(data)
		w.Close()

		return buffer.Bytes()
	}

	block := make([]byte, lz4.CompressBlockBound(len(data)))
	size, _ := lz4.CompressBlock(data, block, nil)
	hadoop := binary.BigEndian.AppendUint64(nil, uint64(len(data))<<32|uint64(size))
	zstdWriter, _ := zstd.NewWriter(&buffer)

	add("snappy", format.Snappy, snappy.Encode(nil, data))
	add("gzip", format.Gzip, stream(gzip.NewWriter(&buffer)))
	add("brotli", format.Brotli, stream(brotli.NewWriterOptions(&buffer, brotli.WriterOptions{Quality: 2, LGWin: 18})))
	add("zstd", format.Zstd, stream(zstdWriter))
	add("lz4_raw", format.Lz4Raw, block[:size])
	add("lz4 block", format.Lz4, block[:size])
	add("lz4 of Hadoop", format.Lz4, append(hadoop, block[:size]...))

	frames := lz4.NewWriter(&buffer)
	frames.Apply(lz4.BlockSizeOption(lz4.Block64Kb))
	add("lz4 frame", format.Lz4, stream(frames))

	return examples
}

func checkExamples(t *testing.T, examples []example) {
	for _, example := range examples {
		t.Run(example.name, func(t *testing.T) {
			file := example.file.bytes()
			records, err := readRecords(file, 0)
			if got := strings.Join(records, " "); err != nil || got != example.want {
				t.Fatalf("got %.500s (%v), want %s", got, err, example.want)
			}

			for from := range len(records) + 1 {
				if rest, err := readRecords(file, from); err != nil || !slices.Equal(rest, records[from:]) {
					t.Errorf("from record %d: got %s (%v)", from, rest, err)
				}
			}

			if _, err := readRecords(file, len(records)+1); err == nil || !strings.Contains(err.Error(), "can't resume") {
				t.Errorf("after the end: %v", err)
			}
		})
	}
}

func TestOldAndRareForms(t *testing.T) { checkExamples(t, oldForms()) }

func TestBadRecordCostsNoOther(t *testing.T) { checkExamples(t, badRecords()) }

func TestCodecs(t *testing.T) { checkExamples(t, compressed(int32s(7), 4, `{"v":7}`)) }
