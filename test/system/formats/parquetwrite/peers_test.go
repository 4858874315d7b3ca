//go:build servers

// Package parquetwrite_test has pyarrow and DuckDB read our Parquet files.
package parquetwrite_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/parquetread"
	"github.com/mqbridge/mqb/internal/typed/parquetwrite"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func runPeers(t *testing.T, arguments ...string) string {
	t.Helper()
	output, err := exec.CommandContext(t.Context(), harness.FormatPeers(t), append([]string{"testdata/peers.py"}, arguments...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, output)
	}

	return string(output)
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	must(t, err)

	return data
}

func linesBatch(lines string, table *message.Table) *message.Batch {
	batch := message.NewBatch()
	batch.DescribeAll(table)
	for line := range strings.Lines(lines) {
		batch.Append([]byte(line), 0, 0)
	}

	return batch
}

func parquetBatch(t *testing.T, file []byte) *message.Batch {
	t.Helper()
	reader, err := parquetread.Open(bytes.NewReader(file), int64(len(file)), typed.Place{}, parquetread.Options{})
	must(t, err)
	defer reader.Close()

	batch := linesBatch("", reader.Table())
	for {
		payload, err := reader.Next(nil)
		if errors.Is(err, io.EOF) {
			return batch
		}

		must(t, err)
		batch.Append(payload, 0, 0)
	}
}

func writeFile(t *testing.T, path string, settings tabular.Settings, compression string, state []byte, batch *message.Batch) (next []byte) {
	t.Helper()
	encoder, err := parquetwrite.NewEncoder(settings, compression, state)
	must(t, err)
	defer encoder.Discard()

	var file bytes.Buffer
	_, err = encoder.Append(encoder.AddFile(&file), batch, 0, batch.Len())
	must(t, err)
	must(t, encoder.EndFiles())
	must(t, os.WriteFile(path, file.Bytes(), 0o600))

	return encoder.State()
}

// Each schema is written twice: from JSON with given types, and from pyarrow's file with its declared types.
// The script allows other bounds for NaN and for long values, which TestBoundsOfOddValues pins. TestTypesHoldAllValues pins
// the decimals that it leaves out, and TestFarYearNamesATypeThatHoldsIt the years.
func TestPeersReadRandomSchemas(t *testing.T) {
	t.Parallel()
	folder, count := t.TempDir(), cmp.Or(os.Getenv("MQB_PARQUET_SEEDS"), "10")
	seeds, err := strconv.Atoi(count)
	must(t, err)
	runPeers(t, "make", folder, count)

	for seed := range seeds {
		stem := filepath.Join(folder, strconv.Itoa(seed))
		compression := []string{"none", "snappy", "gzip", "zstd", "lz4"}[seed%5]
		settings := tabular.Settings{Bytes: "base64"}
		must(t, json.Unmarshal(readFile(t, stem+".schema"), &settings.Schema))

		writeFile(t, stem+".given", settings, compression, nil, linesBatch(string(readFile(t, stem+".jsonl")), nil))
		writeFile(t, stem+".declared", tabular.Settings{}, compression, nil, parquetBatch(t, readFile(t, stem+".expected")))
	}

	runPeers(t, "check", folder, count)
}

func TestDuckDBUnitesWidenedParts(t *testing.T) {
	t.Parallel()
	cells := &message.Table{Rest: &message.Column{Spelling: message.SpellingCell}}
	declared := func(typ message.Type) *message.Table {
		return &message.Table{Columns: []message.Column{{Name: "a", Type: typ}}}
	}
	examples := []struct {
		table       *message.Table
		parts, want string // a part for each word
	}{
		{nil, `{"a":1} {"b":"x","a":1.5}`, `DOUBLE | 1.0 | None; DOUBLE | 1.5 | x`},
		{nil, `{"a":null} {"a":true}`, `BOOLEAN | None; BOOLEAN | true`},
		{nil, `{"a":null} {"a":{"b":1}}`, `STRUCT(b BIGINT) | None; STRUCT(b BIGINT) | {'b': 1}`},
		{nil, `{"a":[]} {"a":["x"]}`, `VARCHAR[] | []; VARCHAR[] | [x]`},
		{nil, `{"a":{}} {"a":{"b":1}}`, `JSON | {}; JSON | {"b":1}`},
		{nil, `{"a":[{"b":1}]} {"a":[{"c":2}]}`, `STRUCT(b BIGINT, c BIGINT)[] | [{'b': 1, 'c': NULL}]; STRUCT(b BIGINT, c BIGINT)[] | [{'b': NULL, 'c': 2}]`},
		{nil, `{"a":1} {"A":2}`, `BIGINT | 1 | None; BIGINT | None | 2`},
		{nil, `{"a":{"b":1,"B":2},"":3}`, `STRUCT(b BIGINT, B_1 BIGINT) | {'b': 1, 'B_1': 2} | 3`},
		{nil, `{"a":9007199254740993} {"a":0.5}`, `DECIMAL(20,1) | 9007199254740993.0; DECIMAL(20,1) | 0.5`},
		{cells, `{"a":""} {"a":"2024-01-31"}`, `DATE | None; DATE | 2024-01-31`},
		{cells, `{"a":"1"} {"a":"1.50"} {"a":"007"}`, `VARCHAR | 1; VARCHAR | 1.50; VARCHAR | 007`},
		{declared(message.TypeDecimal), `{"a":"12345678901234567890.5"} {"a":"1.125"}`, `DECIMAL(23,3) | 12345678901234567890.500; DECIMAL(23,3) | 1.125`},
		{declared(message.TypeDate), `{"a":"infinity"} {"a":"-infinity"}`, `DATE | infinity; DATE | -infinity`},
		{declared(message.TypeTimestamp), `{"a":"infinity"} {"a":"-infinity"}`, `TIMESTAMP | infinity; TIMESTAMP | -infinity`},
		{&message.Table{Columns: []message.Column{{Name: "a", Type: message.TypeTimestamp, Scale: 3}}}, `{"a":"infinity"}`, `TIMESTAMP | infinity`},
	}

	arguments := []string{"query"}
	for _, example := range examples {
		var state []byte
		folder := t.TempDir()
		for i, part := range strings.Fields(example.parts) {
			state = writeFile(t, filepath.Join(folder, strconv.Itoa(i)), tabular.Settings{}, "", state, linesBatch(part, example.table))
		}

		arguments = append(arguments, fmt.Sprintf("select typeof(a), columns(*)::varchar from read_parquet('%s/*', union_by_name = true)", folder))
	}

	answers := strings.Split(runPeers(t, arguments...), "\n")
	for i, example := range examples {
		if answers[i] != example.want {
			t.Errorf("%s: got %s, want %s", example.parts, answers[i], example.want)
		}
	}
}
