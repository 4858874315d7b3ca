package parquetread

import (
	"encoding/base64"
	"fmt"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/typed/arrowschema"
	"github.com/mqbridge/mqb/message"
)

func (f *footer) applyArrowSchema(memory *budget) (isValid bool) {
	text := f.metadata.arrowSchema
	if len(text) == 0 {
		return true
	}

	var encoded []byte
	defer memory.free(&encoded)

	size, err := base64.StdEncoding.Decode(memory.resize(&encoded, int64(base64.StdEncoding.DecodedLen(len(text))), "the metadata"), text)
	if err != nil {
		return false
	}

	const droppedFields = 1000 // a program may have dropped columns, and kept the metadata

	columns, err := arrowschema.Parse(encoded[:size:size], len(f.elements)+droppedFields)
	applyArrowField(f.elements[0], &arrowschema.Field{Children: columns})

	return err == nil
}

func applyArrowField(e *element, field *arrowschema.Field) {
	children := field.Children
	if field.Kind == arrowschema.Map && len(children) == 1 {
		children = children[0].Children
	}

	switch items := e.items(); {
	case !e.isGroup():
		applyArrowLeaf(e, field)
	case items != nil:
		for i := range min(len(items), len(children)) {
			applyArrowField(items[i], &children[i])
		}
	default:
		members := e.members()
		for i := range children {
			if member := members[string(children[i].Name)]; member != nil {
				delete(members, member.name)
				applyArrowField(member, &children[i])
			}
		}
	}
}

// pandasPeriods are the frequencies whose periods are dates or times. Others, such as months, are ranges.
var pandasPeriods = map[string]message.Unit{
	"D": {Type: message.TypeDate, Tick: message.TickDay},
	"s": {Type: message.TypeTimestamp, Tick: time.Second},
}

func applyArrowLeaf(e *element, field *arrowschema.Field) {
	switch {
	case field.Kind == arrowschema.Time && e.logical.kind == logicalTime:
		e.logical.isUTC = false // Arrow's times have no zone, but older versions of pyarrow mark them as UTC
	case field.Unit.Type != message.TypeUnknown:
		if e.writer.name == "" || e.isInteger() { // pyarrow doesn't know that Spark's INT96 has a zone
			e.writer = writerType{name: "Arrow", unit: field.Unit}
		}
	case field.Kind == arrowschema.Interval:
		e.writer = unknownType("Arrow's interval")
		e.writer.isSigned = true
	case field.Bits == 128:
		e.writer = writerType{isInt128: true, isSigned: field.IsSigned}
	case string(field.Extension) == "pandas.period":
		frequency := gjson.GetBytes(field.Parameters[:min(len(field.Parameters), 100)], "freq").Str
		e.writer = unknownType(fmt.Sprintf("pandas.period %q", frequency))

		if unit, ok := pandasPeriods[frequency]; ok {
			e.writer.unit = unit
		}
	case len(field.Extension) > 0:
		e.writer = unknownType(fmt.Sprintf("Arrow's extension %.100q", field.Extension))
	}
}
