package parquetread

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/typed"
)

// The tests build files by hand, since no current writer makes old forms or false claims.

// fields is a Thrift struct. A value is an int, a string, fields, []fields, or rawThrift.
type fields map[int]any

// rawThrift is a type, followed by the bytes of a value.
type rawThrift []byte

func (f fields) with(changes fields) fields {
	changed := maps.Clone(f)
	maps.Copy(changed, changes)

	return changed
}

func (f fields) encode() (out []byte) {
	for _, id := range slices.Sorted(maps.Keys(f)) {
		var raw []byte
		switch value := f[id].(type) {
		case int:
			raw = binary.AppendVarint([]byte{thriftInt64}, int64(value))
		case string:
			raw = slices.Concat([]byte{thriftBinary}, varints(len(value)), []byte(value))
		case fields:
			raw = append([]byte{thriftStruct}, value.encode()...)
		case []fields:
			raw = append([]byte{thriftList, 0xf0 | thriftStruct}, varints(len(value))...)
			for _, item := range value {
				raw = append(raw, item.encode()...)
			}
		case rawThrift:
			raw = value
		}

		out = append(binary.AppendVarint(append(out, raw[0]), int64(id)), raw[1:]...)
	}

	return append(out, 0)
}

func varints(numbers ...int) (out []byte) {
	for _, number := range numbers {
		out = binary.AppendUvarint(out, uint64(number))
	}

	return out
}

func int32s(numbers ...int32) []byte {
	out, _ := binary.Append(nil, binary.LittleEndian, numbers)
	return out
}

func sized(texts ...string) (out []byte) {
	for _, text := range texts {
		out = append(append(out, int32s(int32(len(text)))...), text...)
	}

	return out
}

// runs encodes levels, given as pairs of a count and a level.
func runs(pairs ...int) []byte {
	var out []byte
	for pair := range slices.Chunk(pairs, 2) {
		out = append(out, varints(2*pair[0], pair[1])...)
	}

	return sized(string(out))
}

const required, optional, repeated = int(format.Required), int(format.Optional), int(format.Repeated)

func leaf(name string, repetition int, physical format.Type) fields {
	return fields{1: int(physical), 3: repetition, 4: name}
}

func intLeaf(name string, repetition int) fields { return leaf(name, repetition, format.Int32) }

func group(name string, repetition, children int) fields {
	return fields{3: repetition, 4: name, 5: children}
}

func (f fields) as(converted deprecated.ConvertedType) fields {
	return f.with(fields{6: int(converted)})
}

type testPage struct {
	header fields
	data   []byte
	count  int
}

func encodedPage(encoding format.Encoding, count int, parts ...[]byte) testPage {
	data := slices.Concat(parts...)
	details := fields{1: count, 2: int(encoding), 3: int(format.RLE), 4: int(format.RLE)}

	return testPage{fields{1: int(format.DataPage), 2: len(data), 3: len(data), 5: details}, data, count}
}

func plainPage(count int, parts ...[]byte) testPage {
	return encodedPage(format.Plain, count, parts...)
}

func dictionaryPage(count int, data []byte) testPage {
	return testPage{fields{1: int(format.DictionaryPage), 2: len(data), 3: len(data), 7: fields{1: count}}, data, 0}
}

func (p testPage) with(changes fields) testPage {
	p.header = p.header.with(changes)
	return p
}

// testFile has equal row groups.
type testFile struct {
	schema        []fields // without the root
	rows, groups  int
	columns       [][]testPage
	chunk, footer fields // changes
}

func oneColumn(element fields, rows int, pages ...testPage) testFile {
	return testFile{schema: []fields{element}, rows: rows, columns: [][]testPage{pages}}
}

// oneRecord has one page for each column.
func oneRecord(schema []fields, pages ...testPage) testFile {
	return testFile{schema: schema, rows: 1, columns: slices.Collect(slices.Chunk(pages, 1))}
}

func (f testFile) withChunk(changes fields) testFile {
	f.chunk = changes
	return f
}

func (f testFile) withFooter(changes fields) testFile {
	f.footer = changes
	return f
}

func (f testFile) bytes() []byte {
	var types []any
	topLevel := len(f.schema)
	for _, element := range f.schema {
		if children, isGroup := element[5].(int); isGroup {
			topLevel -= children
		} else {
			types = append(types, element[1])
		}
	}

	out := []byte(magic)
	var groups []fields
	for range max(1, f.groups) {
		var chunks []fields
		for i, pages := range f.columns {
			start, count := len(out), 0
			for _, page := range pages {
				out, count = append(append(out, page.header.encode()...), page.data...), count+page.count
			}

			chunks = append(chunks, fields{3: fields{1: types[i], 5: count, 7: len(out) - start, 9: start}.with(f.chunk)})
		}

		groups = append(groups, fields{1: chunks, 3: f.rows})
	}

	footer := fields{2: append([]fields{group("root", required, topLevel)}, f.schema...), 4: groups}.with(f.footer).encode()

	return slices.Concat(out, footer, int32s(int32(len(footer))), []byte(magic))
}

var smallLimits = Options{MaxMemory: 4 << 20, MaxRecordBytes: 64 << 10}

// readRecords returns up to 100 records. A refused one is "refused: " and the reason.
func readRecords(file []byte, from int) (records []string, err error) {
	reader, err := Open(bytes.NewReader(file), int64(len(file)), typed.Place{Record: int64(from)}, smallLimits)
	if err != nil {
		return nil, err
	}
	defer reader.Close()

	const prefix = "refused: " // it shows that Next keeps what dst has, and adds nothing with an error
	for len(records) < 100 {
		switch record, err := reader.Next([]byte(prefix)); {
		case err == nil:
			records = append(records, string(record[len(prefix):]))
		case errors.As(err, new(*typed.RecordError)):
			records = append(records, string(record)+err.Error())
		case errors.Is(err, io.EOF):
			return records, nil
		default:
			return records, err
		}
	}

	return records, nil
}
