// Package arrowschema reads the schema in which pandas, polars and pyarrow note types that Parquet lacks.
// The numbers are those of Arrow's Message.fbs and Schema.fbs.
package arrowschema

import (
	"bytes"
	"errors"
	"time"

	flatbuffers "github.com/google/flatbuffers/go"

	"github.com/mqbridge/mqb/message"
)

// Key is the metadata of a Parquet file that has the schema, in base64.
const Key = "ARROW:schema"

// ErrDamaged continues a sentence about a file.
var ErrDamaged = errors.New("its metadata " + Key + " is damaged")

// Kind is a member of the union Type.
type Kind byte

// The kinds that may say more than their Parquet types.
const (
	Int           Kind = 2
	Date          Kind = 8
	Time          Kind = 9
	Timestamp     Kind = 10
	Interval      Kind = 11
	FixedSizeList Kind = 16
	Map           Kind = 17
	Duration      Kind = 18
)

// Offsets in vtables.
const (
	firstSlot, secondSlot = 4, 6

	messageHeader   = 8
	schemaFields    = 6
	fieldName       = 4
	fieldKind       = 8
	fieldType       = 10
	fieldDictionary = 12
	fieldChildren   = 14
	fieldMetadata   = 16
)

// Field is a column, or a part of one.
type Field struct {
	Name         []byte
	Kind         Kind
	IsDictionary bool
	// Bits and IsSigned describe an Int.
	Bits     int
	IsSigned bool
	// Unit is what a Date, Time, Timestamp or Duration counts.
	Unit message.Unit
	// Extension is a name such as pandas.period, and Parameters is its metadata.
	Extension, Parameters []byte
	Children              []Field
}

// Parse returns the columns, which point into encoded. It refuses more than maxFields on all levels together.
func Parse(encoded []byte, maxFields int) (columns []Field, err error) {
	// The library has no verifier. It panics at an offset that is out of range.
	defer func() {
		if recover() != nil {
			err = ErrDamaged
		}
	}()

	// A message begins with a marker, except before Arrow 0.15, and its length.
	encoded = bytes.TrimPrefix(encoded, []byte("\xff\xff\xff\xff"))[4:]
	root := flatbuffers.Table{Bytes: encoded, Pos: flatbuffers.GetUOffsetT(encoded)}
	p := parser{fieldsLeft: maxFields, tablesLeft: len(encoded) / flatbuffers.SizeUOffsetT}

	return p.readFields(tableAt(root, messageHeader), schemaFields, 0), nil
}

// parser counts what it reads, because damaged offsets can form a cycle.
type parser struct{ fieldsLeft, tablesLeft int }

func (p *parser) readFields(parent flatbuffers.Table, slot flatbuffers.VOffsetT, depth int) (fields []Field) {
	const maxDepth = 256

	p.eachTable(parent, slot, func(table flatbuffers.Table) {
		if p.fieldsLeft--; p.fieldsLeft < 0 || depth > maxDepth {
			panic(ErrDamaged)
		}

		field := Field{Name: bytesAt(table, fieldName), Kind: Kind(table.GetByteSlot(fieldKind, 0)), IsDictionary: table.Offset(fieldDictionary) != 0}
		field.readType(tableAt(table, fieldType))
		p.eachTable(table, fieldMetadata, field.readMetadata)

		field.Children = p.readFields(table, fieldChildren, depth+1)
		fields = append(fields, field)
	})

	return fields
}

func (f *Field) readType(typ flatbuffers.Table) {
	ticks := [...]time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond}

	switch f.Kind {
	case Int:
		f.Bits, f.IsSigned = int(typ.GetInt32Slot(firstSlot, 0)), typ.GetBoolSlot(secondSlot, false)
	case Date:
		f.Unit = message.Unit{Type: message.TypeDate, Tick: [...]time.Duration{message.TickDay, time.Millisecond}[typ.GetInt16Slot(firstSlot, 1)]}
	case Time:
		f.Unit = message.Unit{Type: message.TypeTime, Tick: ticks[typ.GetInt16Slot(firstSlot, 1)]}
	case Duration:
		f.Unit = message.Unit{Type: message.TypeInterval, Tick: ticks[typ.GetInt16Slot(firstSlot, 1)]}
	case Timestamp:
		f.Unit = message.Unit{Type: message.TypeTimestamp, Tick: ticks[typ.GetInt16Slot(firstSlot, 0)]}
		if zone := bytesAt(typ, secondSlot); len(zone) > 0 {
			f.Unit.Type = message.TypeInstant
		}
	}
}

func (f *Field) readMetadata(pair flatbuffers.Table) {
	switch string(bytesAt(pair, firstSlot)) {
	case "ARROW:extension:name":
		f.Extension = bytesAt(pair, secondSlot)
	case "ARROW:extension:metadata":
		f.Parameters = bytesAt(pair, secondSlot)
	}
}

func (p *parser) eachTable(parent flatbuffers.Table, slot flatbuffers.VOffsetT, visit func(flatbuffers.Table)) {
	vector := flatbuffers.UOffsetT(parent.Offset(slot))
	if vector == 0 {
		return
	}

	for i := range flatbuffers.UOffsetT(parent.VectorLen(vector)) {
		if p.tablesLeft--; p.tablesLeft < 0 {
			panic(ErrDamaged)
		}

		visit(flatbuffers.Table{Bytes: parent.Bytes, Pos: parent.Indirect(parent.Vector(vector) + i*flatbuffers.SizeUOffsetT)})
	}
}

func tableAt(parent flatbuffers.Table, slot flatbuffers.VOffsetT) (table flatbuffers.Table) {
	parent.Union(&table, flatbuffers.UOffsetT(parent.Offset(slot)))
	return table
}

func bytesAt(table flatbuffers.Table, slot flatbuffers.VOffsetT) []byte {
	if offset := table.Offset(slot); offset != 0 {
		return table.ByteVector(table.Pos + flatbuffers.UOffsetT(offset))
	}

	return nil
}
