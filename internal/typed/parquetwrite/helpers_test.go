package parquetwrite

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/parquetread"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

var (
	cells     = &message.Table{Rest: &message.Column{Spelling: message.SpellingCell}}
	german    = &message.Table{Rest: &message.Column{Spelling: message.SpellingCell, Notation: &message.Notation{DecimalComma: true, DateOrder: "DMY"}}}
	documents = &message.Table{Rest: &message.Column{Spelling: message.SpellingExtendedJSON}}
)

// tableOf returns a table with the one column a.
func tableOf(column message.Column) *message.Table {
	column.Name = "a"
	return &message.Table{Columns: []message.Column{column}}
}

func declared(typ message.Type, size, scale int) *message.Table {
	return tableOf(message.Column{Type: typ, Size: size, Scale: scale})
}

// given returns settings with the type of the field a.
func given(typ string) tabular.Settings {
	if typ == "" {
		return tabular.Settings{}
	}

	return tabular.Settings{Schema: route.Ordered{{Key: "a", Value: typ}}}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func add(batch *message.Batch, table *message.Table, payloads ...string) *message.Batch {
	for _, payload := range payloads {
		batch.Append([]byte(payload), 0, 0)
		batch.Describe(table, message.OpRead)
	}

	return batch
}

func batchOf(table *message.Table, payloads ...string) *message.Batch {
	return add(message.NewBatch(), table, payloads...)
}

// spy notes the columns of the last set.
type spy struct {
	backend
	types string
}

func (s *spy) Begin(columns []message.Column) error {
	var types []string
	for _, column := range columns {
		types = append(types, column.Name+": "+column.Native)
	}

	s.types = strings.Join(types, ", ")

	return s.backend.Begin(columns)
}

type testEncoder struct {
	*tabular.Encoder
	spy *spy
	t   testing.TB
}

func newTestEncoder(t testing.TB, settings tabular.Settings, state []byte) testEncoder {
	t.Helper()
	watched := &spy{backend: backend{codec: fastSnappy{}, limits: defaultLimits}}
	encoder, err := tabular.NewEncoder(watched, settings, state)
	must(t, err)
	t.Cleanup(encoder.Discard)

	return testEncoder{encoder, watched, t}
}

type part struct {
	file    []byte
	end     int
	refused []string
}

// writePart writes from a message on, step messages at a time, until one needs a wider schema.
func (e testEncoder) writePart(batch *message.Batch, start, step int) part {
	e.t.Helper()
	var file bytes.Buffer
	written, index := part{end: start}, e.AddFile(&file)
	for written.end < batch.Len() {
		n, err := e.Append(index, batch, written.end, min(written.end+step, batch.Len()))
		written.end += n
		if _, isRefused := errors.AsType[*typed.RecordError](err); isRefused {
			written.refused, written.end = append(written.refused, err.Error()), written.end+1
		} else if errors.Is(err, typed.ErrWiderSchema) {
			break
		} else {
			must(e.t, err)
		}
	}

	must(e.t, e.EndFiles())
	written.file = file.Bytes()

	return written
}

func (e testEncoder) writeAll(batch *message.Batch) part {
	e.t.Helper()
	return e.writePart(batch, 0, batch.Len())
}

func readBack(t testing.TB, file []byte) (payloads []string, table *message.Table) {
	t.Helper()
	if len(file) == 0 {
		return nil, nil
	}

	reader, err := parquetread.Open(bytes.NewReader(file), int64(len(file)), typed.Place{}, parquetread.Options{})
	must(t, err)
	defer reader.Close()

	for {
		payload, err := reader.Next(nil)
		if errors.Is(err, io.EOF) {
			return payloads, reader.Table()
		}

		must(t, err)
		payloads = append(payloads, string(payload))
	}
}
