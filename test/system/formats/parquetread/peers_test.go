//go:build servers

// Package parquetread_test reads Parquet files that pyarrow and DuckDB have written.
package parquetread_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/parquetread"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// The script never draws the lowest date or timestamp. TestOldAndRareForms pins them.
func TestFilesOfPyarrowAndDuckDB(t *testing.T) {
	t.Parallel()
	directory, seeds := t.TempDir(), cmp.Or(os.Getenv("MQB_PARQUET_READ_SEEDS"), "12")
	if out, err := exec.CommandContext(t.Context(), harness.FormatPeers(t), "testdata/write_files.py", directory, seeds).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	paths, _ := filepath.Glob(filepath.Join(directory, "*.parquet"))
	if len(paths) == 0 {
		t.Fatal("no files were written")
	}

	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) { checkFile(t, path) })
	}
}

func TestPagesOfDuckDBThatExceedTheMemoryLimit(t *testing.T) {
	t.Parallel()
	directory := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), harness.FormatPeers(t), "testdata/write_large_pages.py", directory).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	want := bytes.Fields(readFile(t, filepath.Join(directory, "expected.json")))
	for codec, from := range map[string]int{"snappy": 0, "zstd": 1, "gzip": 5000, "uncompressed": 9999} {
		file := readFile(t, filepath.Join(directory, codec))
		reader, err := parquetread.Open(bytes.NewReader(file), int64(len(file)), typed.Place{Record: int64(from)}, parquetread.Options{MaxMemory: 12 << 20})
		if err != nil {
			t.Fatal(err)
		}

		for _, record := range want[from:] {
			if got, err := reader.Next(nil); err != nil || !bytes.Equal(got, record) {
				t.Fatalf("%s: got %.100s (%v), want %.100s", codec, got, err, record)
			}
		}

		reader.Close()
	}
}

func checkFile(t *testing.T, path string) {
	var want struct {
		Types   string
		Records []any
	}
	decode(t, readFile(t, strings.TrimSuffix(path, "parquet")+"json"), &want)

	file := readFile(t, path)
	table, records, places := read(t, file, typed.Place{}, math.MaxInt)
	types := describeFields(table.Columns)
	if strings.HasPrefix(filepath.Base(path), "duckdb") { // it decides by itself which columns are nullable
		types, want.Types = strings.ReplaceAll(types, "?", ""), strings.ReplaceAll(want.Types, "?", "")
	}

	if types != want.Types || len(records) != len(want.Records) {
		t.Fatalf("got %d records of %s\nwant %d of %s", len(records), types, len(want.Records), want.Types)
	}

	for i, record := range records {
		var got any
		if decode(t, []byte(record), &got); !isSame(got, want.Records[i]) {
			expected, _ := json.Marshal(want.Records[i])
			t.Fatalf("record %d is %s\nwant %s", i, record, expected)
		}
	}

	for i, place := range places {
		if place.Record != int64(i) || i > 0 && place.Offset < places[i-1].Offset {
			t.Fatalf("place %d is %+v", i, place)
		}

		end := min(i+3, len(records))
		if _, got, at := read(t, file, place, 3); !slices.Equal(got, records[i:end]) || !slices.Equal(at, places[i:end+1]) {
			t.Fatalf("resuming at %+v gives %s at %v\nwant %s", place, got, at, records[i:end])
		}
	}
}

// read returns at most limit records, and the places before, between and after them.
func read(t *testing.T, file []byte, at typed.Place, limit int) (table *message.Table, records []string, places []typed.Place) {
	t.Helper()
	reader, err := parquetread.Open(bytes.NewReader(file), int64(len(file)), at, parquetread.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	for places = append(places, reader.Place()); len(records) < limit; places = append(places, reader.Place()) {
		record, err := reader.Next(nil)
		if err == io.EOF {
			break
		}

		if err != nil {
			t.Fatalf("%d records after %+v: %v", len(records), at, err)
		}

		records = append(records, string(record))
	}

	return reader.Table(), records, places
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	return data
}

func decode(t *testing.T, text []byte, into any) {
	t.Helper()
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(into); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
}

// isSame compares numbers as text. An expected float is written as "float32 1.5", and compared by its bits.
func isSame(got, want any) bool {
	switch got := got.(type) {
	case []any:
		want, ok := want.([]any)
		return ok && slices.EqualFunc(got, want, isSame)
	case map[string]any:
		want, ok := want.(map[string]any)
		return ok && maps.EqualFunc(got, want, isSame)
	case json.Number:
		if text, isFloat := want.(string); isFloat {
			var bits int
			var expected float64
			_, err := fmt.Sscanf(text, "float%d %g", &bits, &expected)
			found, _ := strconv.ParseFloat(got.String(), bits)

			return err == nil && math.Float64bits(found) == math.Float64bits(expected)
		}
	}

	return got == want
}

func describeFields(fields []message.Column) string {
	var parts []string
	for _, field := range fields {
		parts = append(parts, field.Name+": "+describe(&field))
	}

	return "struct<" + strings.Join(parts, ", ") + ">"
}

func describe(column *message.Column) string {
	text := column.Type.String()

	switch nested := column.Nested; {
	case column.Type == message.TypeArray:
		text += "<" + describe(column.Element) + ">"
	case column.Unsigned:
		text = "unsigned " + text
	case column.Spelling == message.SpellingBase64:
		text = "base64 " + text
	case nested == nil || column.Type != message.TypeJSON:
	case nested.Kind == message.NestedStruct:
		text = describeFields(nested.Fields)
	case nested.Kind == message.NestedList:
		text = "list<" + describe(nested.Element) + ">"
	default:
		text = "map<" + describe(nested.Key) + ", " + describe(nested.Element) + ">"
	}

	if column.Size > 0 || column.Scale > 0 {
		text += fmt.Sprintf("(%d,%d)", column.Size, column.Scale)
	}

	if column.Nullable {
		text += "?"
	}

	return text
}
