package container

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
)

// writeSet writes records such as `0 orders {"id":1}` into numbered files. It returns the columns of each file.
func writeSet(t testing.TB, options Options, state []byte, records ...string) (columns string, next []byte) {
	t.Helper()
	encoder, err := options.NewEncoder(state)
	if err != nil {
		t.Fatal(err)
	}

	var files []*bytes.Buffer
	for _, record := range records {
		parts, file, batch := strings.Fields(record), int(record[0]-'0'), message.NewBatch()
		if file == len(files) {
			files = append(files, new(bytes.Buffer))
			encoder.AddFile(files[file])
		}

		batch.Append([]byte(parts[2]), 0, 0)
		batch.DescribeAll(&message.Table{Name: parts[1]})
		if _, err := encoder.Append(file, batch, 0, 1); (err != nil) != (parts[2] == "bad") {
			t.Fatalf("%s: %v", record, err)
		}
	}

	if err := encoder.EndFiles(); err != nil {
		t.Fatal(err)
	}

	var text strings.Builder
	for _, file := range files {
		table, err := options.Format.readTable(io.NewSectionReader(bytes.NewReader(file.Bytes()), 0, int64(file.Len())))
		if err != nil {
			t.Fatal(err)
		}

		for _, column := range table.Columns {
			fmt.Fprintf(&text, "%s:%s ", column.Name, column.Type)
		}

		text.WriteString("|")
	}

	return text.String(), encoder.State()
}

func TestTablesInTheirOwnFilesKeepTheirOwnSchemas(t *testing.T) {
	t.Parallel()
	for _, format := range []Format{Parquet, Avro} {
		var state []byte
		for _, set := range []struct {
			perTable      bool
			records, want string
		}{
			{true, `0 a {"id":"k","note":"x"}; 1 a bad; 1 b {"id":9,"qty":1}`, "id:text note:text |id:integer qty:integer |"},
			{true, `0 b {"id":1}; 0 shard {"id":2}`, "id:integer qty:integer |"},
			{true, `0 shard {"id":3}; 1 a {"id":"l"}; 2 c {"on":true}`, "id:integer qty:integer |id:text note:text |on:boolean |"},
			// A plain encoder reads the state, and its own state stays shared.
			{false, `0 b {"id":4}`, "id:integer qty:integer |"},
			{true, `0 a {"id":5}`, "id:integer qty:integer |"},
			{true, `0 c {"id":6}`, "id:integer qty:integer |"},
		} {
			var got string
			if got, state = writeSet(t, Options{Format: format, PerTable: set.perTable}, state, strings.Split(set.records, "; ")...); got != set.want {
				t.Errorf("%s: %s: got %s, want %s", format, set.records, got, set.want)
			}
		}
	}
}

func TestTheStateKeepsTheLatestTablesThatFit(t *testing.T) {
	t.Parallel()
	options, long := Options{Format: Parquet, PerTable: true}, strings.Repeat("t", 1000)

	var state []byte
	for i := range 100 {
		_, state = writeSet(t, options, state, fmt.Sprintf(`0 %s%d {"old":1}`, long, i))
	}

	got, _ := writeSet(t, options, state, "0 "+long+`0 {"id":1}`, "1 "+long+`90 {"id":1}`)
	if got != "id:integer |old:integer id:integer |" || len(state) > 64<<10 {
		t.Errorf("%s after a state of %d bytes", got, len(state))
	}
}

func FuzzAStateOfTablesIsRefusedOrStaysReadable(f *testing.F) {
	options := Options{Format: Parquet, PerTable: true}
	_, seed := writeSet(f, options, nil, `0 a {"id":1}`, `1 b {"n":[1]}`)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, state []byte) {
		if encoder, err := options.NewEncoder(state); err == nil {
			if err := encoder.EndFiles(); err != nil {
				t.Fatal(err)
			}
		}
	})
}
