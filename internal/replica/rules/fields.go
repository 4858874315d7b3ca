package rules

import (
	"bytes"
	"encoding/hex"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// appendField appends a value of column i as JSON for a filter. Equal values get the same form, whatever their system
// and the scale of their column. checkLiterals asks for that form too.
func (e *Editor) appendField(dst []byte, i int, value []byte) ([]byte, error) {
	column := &e.table.Columns[i].Column
	if e.table.Spell != nil {
		e.spelled = e.table.Spell(e.spelled[:0], i, value)
		value = e.spelled
	}

	read, err := e.converter.Read(value, column)
	if err != nil {
		return nil, err
	}

	switch text := read.Text; read.Type {
	case message.TypeBool, message.TypeJSON:
		return append(dst, text...), nil
	case message.TypeInt, message.TypeDecimal, message.TypeFloat:
		if jsontext.IsNumber(text) {
			return append(dst, text...), nil
		}
	case message.TypeText:
		if column.Padded {
			return jsontext.AppendString(dst, bytes.TrimRight(text, " ")), nil
		}
	case message.TypeBytes:
		return append(hex.AppendEncode(append(dst, `"\\x`...), text), '"'), nil
	case message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		if bytes.IndexByte(text, '.') >= 0 {
			text = bytes.TrimSuffix(bytes.TrimRight(text, "0"), []byte("."))
		}

		return jsontext.AppendString(dst, text), nil
	}

	return append(dst, value...), nil
}
