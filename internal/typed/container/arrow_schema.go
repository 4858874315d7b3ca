package container

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"

	flatbuffers "github.com/google/flatbuffers/go"
)

// arrowSchemaKey is the metadata in which pandas, polars and pyarrow note types that Parquet lacks.
const arrowSchemaKey = "ARROW:schema"

// Offsets in vtables, and members of the union Type, from Arrow's Message.fbs and Schema.fbs.
const (
	arrowMessageHeader   = 8
	arrowSchemaFields    = 6
	arrowFieldName       = 4
	arrowFieldType       = 8
	arrowFieldDictionary = 12
	arrowFieldChildren   = 14

	arrowFixedSizeList = 16
	arrowDuration      = 18
)

var errArrowSchema = errors.New("its metadata " + arrowSchemaKey + " is damaged")

// checkArrowTypes refuses a file with Arrow types that new records could break. For example, polars reads a
// new label of an Enum as null, and no reader opens a fixed-size list with another length.
func checkArrowTypes(file *io.SectionReader) error {
	footer, err := readFooter(file)
	if err != nil {
		return err
	}

	for _, entry := range footer.KeyValueMetadata {
		if entry.Key != arrowSchemaKey {
			continue
		}

		encoded, err := base64.StdEncoding.DecodeString(entry.Value)
		if err != nil {
			return errArrowSchema
		}

		return checkArrowSchema(encoded)
	}

	return nil
}

func checkArrowSchema(encoded []byte) (err error) {
	// The library has no verifier. It panics at an offset that is out of range.
	defer func() {
		if recover() != nil {
			err = errArrowSchema
		}
	}()

	// A message begins with a marker, except before Arrow 0.15, and its length.
	encoded = bytes.TrimPrefix(encoded, []byte("\xff\xff\xff\xff"))[4:]
	root := flatbuffers.Table{Bytes: encoded, Pos: flatbuffers.GetUOffsetT(encoded)}

	var schema flatbuffers.Table
	root.Union(&schema, flatbuffers.UOffsetT(root.Offset(arrowMessageHeader)))

	walk := arrowWalk{fieldsLeft: len(encoded) / flatbuffers.SizeUOffsetT}
	return walk.checkFields(schema, arrowSchemaFields, nil, 0)
}

// arrowWalk counts fields and levels, because damaged offsets can form a cycle.
type arrowWalk struct{ fieldsLeft int }

func (w *arrowWalk) checkFields(parent flatbuffers.Table, slot flatbuffers.VOffsetT, column []byte, depth int) error {
	const maxDepth = 256

	vector := flatbuffers.UOffsetT(parent.Offset(slot))
	if vector == 0 {
		return nil
	}

	for i := range flatbuffers.UOffsetT(parent.VectorLen(vector)) {
		if w.fieldsLeft--; w.fieldsLeft < 0 || depth > maxDepth {
			return errArrowSchema
		}

		field := flatbuffers.Table{Bytes: parent.Bytes, Pos: parent.Indirect(parent.Vector(vector) + i*flatbuffers.SizeUOffsetT)}
		if name := field.Offset(arrowFieldName); name != 0 && depth == 0 {
			column = field.ByteVector(field.Pos + flatbuffers.UOffsetT(name))
		}

		if kind := arrowOnlyType(field); kind != "" {
			return fmt.Errorf("its column %.100q has a %s of Arrow, which mqb doesn't write", column, kind)
		}

		if err := w.checkFields(field, arrowFieldChildren, column, depth+1); err != nil {
			return err
		}
	}

	return nil
}

// arrowOnlyType returns "" if the field's Parquet type says enough about its values.
func arrowOnlyType(field flatbuffers.Table) string {
	switch kind := field.GetByteSlot(arrowFieldType, 0); {
	case field.Offset(arrowFieldDictionary) != 0:
		return "categorical"
	case kind == arrowFixedSizeList:
		return "fixed-size list"
	case kind == arrowDuration:
		return "duration"
	}

	return ""
}
