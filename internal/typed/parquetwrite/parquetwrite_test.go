package parquetwrite

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

func footerOf(t *testing.T, file []byte) (footer format.FileMetaData) {
	t.Helper()
	end := len(file) - 8
	must(t, thrift.Unmarshal(new(thrift.CompactProtocol), file[end-int(binary.LittleEndian.Uint32(file[end:])):end], &footer))

	return footer
}

func TestPartsDependOnlyOnStateAndRecords(t *testing.T) {
	t.Parallel()
	const stretch = tabular.SampleRecords + 100
	versions := tables{declared(message.TypeInt, 32, 0), declared(message.TypeText, 0, 0)}
	batch := message.NewBatch()
	for stage, b := range []string{`null`, `{"c":1}`, `{"c":1.5}`, `{"d":[]}`, `{}`, `{"c":1234.125}`} {
		for i := range stretch {
			version := stage / 4 * (1 - i%2) // they alternate in the last two stages
			if add(batch, versions[version], fmt.Sprintf(`{"a":"%d","b":%s}`, i, b)); i == stretch-50 {
				add(batch, nil, `{"bad":1`)
			}
		}
	}

	var ends []int
	random, steady := rand.New(rand.NewPCG(1, 1)), newTestEncoder(t, given(""), nil)
	for start := 0; start < batch.Len(); {
		restarted := newTestEncoder(t, given(""), steady.State())
		_, err := restarted.Append(restarted.AddFile(io.Discard), orders(stretch), 0, stretch-random.IntN(200))
		must(t, err)
		restarted.Discard()

		want, got := steady.writePart(batch, start, batch.Len()), restarted.writePart(batch, start, 1+random.IntN(700))
		if !bytes.Equal(got.file, want.file) || !bytes.Equal(restarted.State(), steady.State()) || got.end == start {
			t.Fatalf("the part at %d differs after a restart", start)
		}

		start, ends = want.end, append(ends, want.end/(stretch+1))
	}

	if !slices.Equal(ends, []int{1, 2, 3, 4, 6}) || steady.spy.types != "a: string, b: struct<c: double, d: list<null>>" {
		t.Errorf("parts end at the stages %v, with %s", ends, steady.spy.types)
	}
}

func TestFilesOfASetShareTheirMemory(t *testing.T) {
	t.Parallel()
	encoder := newTestEncoder(t, given(""), nil)
	encoder.spy.limits.setBytes = 32 << 10
	files, want := make([]bytes.Buffer, 300), make([][]string, 300)
	for i := range files {
		encoder.AddFile(&files[i])
	}

	random := rand.New(rand.NewPCG(2, 2))
	for i := range 20000 {
		file, record := random.IntN(2)*random.IntN(len(files)-1), fmt.Sprintf(`{"a":%d,"b":["x%d"]}`, i, i%3)
		_, err := encoder.Append(file, batchOf(nil, record), 0, 1)
		must(t, err)
		if want[file] = append(want[file], record); encoder.spy.waiting > encoder.spy.limits.setBytes {
			t.Fatalf("%d bytes are waiting", encoder.spy.waiting)
		}
	}

	must(t, encoder.EndFiles())
	for i := range files {
		if got, _ := readBack(t, files[i].Bytes()); !slices.Equal(got, want[i]) || len(got) == 0 && files[i].Len() > 0 {
			t.Fatalf("file %d has %d records, want %d", i, len(got), len(want[i]))
		}
	}
}

func TestLongValuesEndPagesAndRowGroups(t *testing.T) {
	t.Parallel()
	var records []string
	for i := range 40 {
		records = append(records, fmt.Sprintf(`{"a":["%d%s",null,""],"b":"same"}`, i, strings.Repeat("x", 500_000)))
	}

	file := newTestEncoder(t, given(""), nil).writeAll(batchOf(nil, records...)).file
	groups := footerOf(t, file).RowGroups
	if got, _ := readBack(t, file); !slices.Equal(got, records) || len(groups) != 2 {
		t.Errorf("got %d records in %d row groups", len(got), len(groups))
	}

	if columns := groups[0].Columns; columns[0].MetaData.DictionaryPageOffset != 0 || columns[1].MetaData.DictionaryPageOffset == 0 {
		t.Error("only the repeated value should have a dictionary")
	}
}

func TestBoundsOfOddValues(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a", 63)
	for _, example := range []struct{ typ, values, least, greatest string }{
		{"float32", `0`, "\x00\x00\x00\x80", "\x00\x00\x00\x00"},
		{"float32", `-0.0`, "\x00\x00\x00\x80", "\x00\x00\x00\x00"},
		{"double", `1 "NaN" 2`, "", ""},
		{"string", `"` + long + `é"`, long, long[1:] + "b"},
		{"string", `"` + strings.Repeat("\U0010ffff", 17) + `"`, "", ""},
	} {
		file := newTestEncoder(t, given(example.typ), nil).writeAll(batchOf(nil, asRecords(example.values)...)).file
		got := footerOf(t, file).RowGroups[0].Columns[0].MetaData.Statistics
		if string(got.MinValue) != example.least || string(got.MaxValue) != example.greatest || got.IsMaxValueExact.V != (example.typ == "float32") {
			t.Errorf("%s: got %+v", example.values, got)
		}
	}
}

func TestWriteErrorsReachTheCaller(t *testing.T) {
	t.Parallel()
	_, closed := io.Pipe()
	must(t, closed.Close())

	encoder := newTestEncoder(t, given(""), nil)
	encoder.spy.limits.groupRows = 100
	state := encoder.State()
	for _, count := range []int{1, 5000} {
		_, err := encoder.Append(encoder.AddFile(closed), orders(count), 0, count)
		if err == nil {
			err = encoder.EndFiles()
		}

		if encoder.Discard(); !errors.Is(err, io.ErrClosedPipe) || !bytes.Equal(encoder.State(), state) {
			t.Errorf("%d records: got %v", count, err)
		}
	}

	if got, _ := readBack(t, encoder.writeAll(orders(3)).file); len(got) != 3 {
		t.Errorf("got %s after the errors", got)
	}
}

// orders returns rows as the CSV input gives them.
func orders(count int) *message.Batch {
	batch, random := message.NewBatch(), rand.New(rand.NewPCG(3, 3))
	for i := range count {
		add(batch, cells, fmt.Sprintf(`{"id":"%d","first_name":"Ada%d","country":"D%d","amount":"%.2f","created_at":"2020-01-%02dT%02d:%02d:%02dZ","active":"%t",`+
			`"attributes":"{\"tier\":\"gold\",\"score\":%.3f,\"tags\":[\"new\",\"promo\"]}"}`,
			i, random.IntN(16), random.IntN(10), random.Float64()*9999, 1+i/86400, i/3600%24, i/60%60, i%60, random.IntN(2) == 0, random.Float64()*100))
	}

	return batch
}

func TestMoreRowsTakeNoMoreMemory(t *testing.T) {
	encoder, batch := newTestEncoder(t, given(""), nil), orders(10000)
	add(batch, intMap, slices.Repeat([]string{`{"n":[{"x":0.30000000000000004}],"a":{"1":true,"2":false}}`}, 2000)...)
	encoder.writePart(batch, 10000, 1)
	encoder.spy.limits.groupRows = batch.Len()

	file := encoder.AddFile(io.Discard)
	write := func(batches int) (stats runtime.MemStats) {
		for range batches {
			_, err := encoder.Append(file, batch, 0, batch.Len())
			must(t, err)
		}

		runtime.GC()
		runtime.ReadMemStats(&stats)

		return stats
	}

	few, many := write(3), write(30)
	if allocations := many.Mallocs - few.Mallocs; many.HeapAlloc > few.HeapAlloc+8<<20 || allocations > uint64(30*batch.Len()/20) {
		t.Errorf("the heap grew from %d to %d, with %d allocations", few.HeapAlloc, many.HeapAlloc, allocations)
	}
}

func BenchmarkOrders(b *testing.B) {
	encoder, batch := newTestEncoder(b, given(""), nil), orders(200_000)
	file := encoder.AddFile(io.Discard)
	b.ReportAllocs()
	for i := 0; b.Loop(); i = (i + 1) % batch.Len() {
		if _, err := encoder.Append(file, batch, i, i+1); err != nil {
			b.Fatal(err)
		}
	}
}
