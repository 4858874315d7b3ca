package avro

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/codectest"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

var randomSync = [syncBytes]byte([]byte("\xffa\x80bcdefghijklmn"))

type block struct {
	count int
	data  string
}

func fileOf(t testing.TB, schema, compression string, sync [syncBytes]byte, blocks ...block) []byte {
	t.Helper()
	name, compress, err := newCompressor(compression)
	if err != nil {
		t.Fatal(err)
	}

	file := (&Header{Schema: mustParse(t, schema), Compression: name, Sync: sync}).append(nil)
	for _, block := range blocks {
		data, _ := compress(nil, []byte(block.data))
		file = append(appendBytes(appendCount(file, block.count), data), sync[:]...)
	}

	return file
}

// readFile returns the records, with "bad" for a refused one, and the place after each.
func readFile(file []byte, at typed.Place, options Options) (records []string, places []typed.Place, _ error) {
	reader, err := OpenFile(bytes.NewReader(file), int64(len(file)), at, options)
	if err != nil {
		return nil, nil, err
	}
	defer reader.Close()

	for {
		record, err := reader.Next(nil)
		switch _, isBad := errors.AsType[*typed.RecordError](err); {
		case err == io.EOF:
			return records, places, nil
		case isBad:
			record = []byte("bad")
		case err != nil:
			return records, places, err
		}

		records, places = append(records, string(record)), append(places, reader.Place())
	}
}

func TestReadingResumesAtEachRecord(t *testing.T) {
	// Compressed, the third block has more records than bytes. Its zeros also look like one of the markers.
	blocks := []block{{2, "\x02\x04"}, {0, ""}, {201, strings.Repeat("\x00", 200) + "\x06"}, {1, "\x08"}}
	want := slices.Concat([]string{"1", "2"}, slices.Repeat([]string{"0"}, 200), []string{"3", "4"})

	for _, compression := range []string{"none", "gzip", "snappy", "zstd"} {
		for _, sync := range [][syncBytes]byte{randomSync, {}} {
			file := fileOf(t, `"int"`, compression, sync, blocks...)
			records, places, err := readFile(file, typed.Place{}, Options{})
			if err != nil || !slices.Equal(records, want) || places[len(want)-1].Offset != int64(len(file)) {
				t.Fatalf("%s: got %v, %v", compression, records, err)
			}

			for i, place := range places {
				rest, later, err := readFile(file, place, Options{})
				if err != nil || !slices.Equal(rest, want[i+1:]) || !slices.Equal(later, places[i+1:]) || place.Offset < places[max(i-1, 0)].Offset {
					t.Fatalf("%s at %v: got %v, %v", compression, place, rest, err)
				}
			}

			_, _, err = readFile(file, typed.Place{Offset: places[0].Offset + 5, Record: 1}, Options{})
			wantError(t, err, "no record at that place")
		}
	}
}

// fileWithGap fails for reads that touch one byte.
type fileWithGap struct {
	io.ReaderAt
	gap int64
}

func (f fileWithGap) ReadAt(p []byte, offset int64) (int, error) {
	if offset <= f.gap && f.gap < offset+int64(len(p)) {
		return 0, io.ErrClosedPipe
	}

	return f.ReaderAt.ReadAt(p, offset)
}

func TestResumingDoesNotReadEarlierBlocks(t *testing.T) {
	blocks := slices.Repeat([]block{{2, long(5000) + strings.Repeat("x", 5000) + "\x02y"}}, 400)
	data := fileOf(t, `"string"`, "none", randomSync, blocks...)
	_, places, _ := readFile(data, typed.Place{}, Options{})
	file := fileWithGap{bytes.NewReader(data), 100_000}

	for place, want := range map[typed.Place]error{places[700]: io.EOF, {}: io.ErrClosedPipe} {
		reader, err := OpenFile(file, int64(len(data)), place, Options{})
		for err == nil {
			_, err = reader.Next(nil)
		}

		if !errors.Is(err, want) {
			t.Errorf("from %v: got %v, want %v", place, err, want)
		}
	}
}

func TestBadRecordCostsNoOthers(t *testing.T) {
	file := fileOf(t, `"bytes"`, "none", randomSync, block{4, "\x02a\x02\xff\x10too long\x02b"})
	got, _, err := readFile(file, typed.Place{}, Options{MaxRecordBytes: 9, Reader: mustParse(t, `"string"`)})
	if err != nil || !slices.Equal(got, []string{`"a"`, "bad", "bad", `"b"`}) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestDamagedBlockGivesNoRecords(t *testing.T) {
	good := block{1, "\x02"}
	flipped := func(fromEnd int) []byte {
		file := fileOf(t, `"int"`, "snappy", randomSync, good, good)
		file[len(file)-fromEnd]++

		return file
	}

	for want, file := range map[string][]byte{
		"sync marker": flipped(1),
		"checksum":    flipped(syncBytes + 5),
		"don't match": fileOf(t, `"int"`, "none", randomSync, good, block{1, "\x02\x02"}),
		"is invalid":  fileOf(t, `"int"`, "none", randomSync, good, block{-1, ""}),
	} {
		got, _, err := readFile(file, typed.Place{}, Options{})
		if wantError(t, err, want); len(got) != 1 {
			t.Errorf("%s: got %v", want, got)
		}
	}
}

func TestCutFileIsIncomplete(t *testing.T) {
	file := fileOf(t, `"int"`, "gzip", randomSync, block{1, "\x02"})
	header := bytes.Index(file, randomSync[:]) + syncBytes

	for size := range file {
		if _, _, err := readFile(file[:size], typed.Place{}, Options{}); errors.Is(err, io.ErrUnexpectedEOF) == (size == header) {
			t.Errorf("%d of %d bytes: %v", size, len(file), err)
		}
	}
}

func batchOf(table *message.Table, payloads ...string) *message.Batch {
	batch := message.NewBatch()
	for i, payload := range payloads {
		batch.Append([]byte(payload), 0, 0)
		batch.SetRow(i, message.Row{Table: table})
	}

	return batch
}

func TestSchemaEncoderWritesSetsOfFiles(t *testing.T) {
	encoder, err := NewSchemaEncoder(mustParse(t, arrayOf(`"string"`)), "")
	if err != nil {
		t.Fatal(err)
	}

	large := fmt.Sprintf(`["%s"]`, strings.Repeat("x", maxBlockBytes))
	batch := batchOf(nil, `["a"]`, large, `["b",null]`, `[]`)
	var unused, file bytes.Buffer
	_, _ = encoder.Append(encoder.AddFile(&unused), batch, 0, 1)
	encoder.Discard()

	encoder.AddFile(&unused)
	n, err := encoder.Append(encoder.AddFile(&file), batch, 0, 4)
	if _, isBad := errors.AsType[*typed.RecordError](err); n != 2 || !isBad || file.Len() == 0 {
		t.Fatalf("took %d records, wrote %d bytes: %v", n, file.Len(), err)
	}

	if _, err := encoder.Append(1, batch, 3, 4); errors.Join(err, encoder.EndFiles()) != nil || unused.Len() > 0 {
		t.Fatalf("%d bytes in a file without records: %v", unused.Len(), err)
	}

	if got, _, err := readFile(file.Bytes(), typed.Place{}, Options{}); !slices.Equal(got, []string{`["a"]`, large, `[]`}) {
		t.Errorf("got %.20q, %v", got, err)
	}
}

func TestBackendKeepsNamesAndValues(t *testing.T) {
	var log, file bytes.Buffer
	backend, _ := NewBackend("zstd", slog.New(slog.NewTextHandler(&log, nil)))
	encoder, err := tabular.NewEncoder(backend, tabular.Settings{}, nil)
	if err != nil {
		t.Fatal(err)
	}

	unsigned := message.Column{Name: "id", Type: message.TypeInt, Size: 64, Unsigned: true}
	byDay := &message.Nested{Kind: message.NestedMap, Key: &message.Column{Type: message.TypeDate}, Element: &unsigned}
	table := &message.Table{Columns: []message.Column{unsigned, {Name: "days", Type: message.TypeJSON, Nested: byDay}, {Name: "until", Type: message.TypeDate}}}
	const payload = `{"id":"18446744073709551615","days":{"2024-01-31":"1"},"until":"infinity","a b":1,"a_x20b":2,"größe":[{"1st":1.5},null],"none":null}`

	if _, err := encoder.Append(encoder.AddFile(&file), batchOf(table, payload), 0, 1); errors.Join(err, encoder.EndFiles()) != nil {
		t.Fatal(err)
	}

	if got, _, err := readFile(file.Bytes(), typed.Place{}, Options{}); !slices.Equal(got, []string{payload}) {
		t.Errorf("got %s, %v", got, err)
	}

	for _, name := range []string{"a_x20b_2", "gr_xF6_xDFe", "_1st"} {
		if !strings.Contains(log.String(), name) || !strings.Contains(file.String(), `"name":"`+name) {
			t.Errorf("%s is not in the file and in the log: %s", name, &log)
		}
	}
}

func TestADerivedFileHasJSONForUnionsAndRecursion(t *testing.T) {
	backend, _ := NewBackend("none", nil)
	encoder, err := tabular.NewEncoder(backend, tabular.Settings{}, nil)
	if err != nil {
		t.Fatal(err)
	}

	const payload = `{"optional":1,"union":"a","next":{"optional":null,"union":2,"next":null}}`
	table := mustParse(t, recordOf("R", `optional ["null","int"]`, `union ["int","string"]`, `next ["null","R"]`)).Table()

	var file bytes.Buffer
	if _, err := encoder.Append(encoder.AddFile(&file), batchOf(table, payload), 0, 1); errors.Join(err, encoder.EndFiles()) != nil {
		t.Fatal(err)
	}

	header, err := ReadHeader(bytes.NewReader(file.Bytes()), int64(file.Len()))
	if err != nil {
		t.Fatal(err)
	}

	if got := codectest.Describe(header.Schema.Table().Columns); got != "optional integer(32,0)?, union json?, next json?" {
		t.Errorf("the columns are %s", got)
	}

	if got, _, err := readFile(file.Bytes(), typed.Place{}, Options{}); !slices.Equal(got, []string{payload}) {
		t.Errorf("got %s, %v", got, err)
	}
}
