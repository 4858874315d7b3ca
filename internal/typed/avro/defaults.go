package avro

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// defaultEncoder encodes the defaults of a schema. A field with an invalid default has none.
type defaultEncoder struct {
	fields  []*field
	pending map[*field]any
	// work counts values and copied bytes. A default can include those of other fields, and so double with each level.
	work int
}

func (e *defaultEncoder) add(f *field, value any) {
	e.fields, e.pending[f] = append(e.fields, f), value
}

func (e *defaultEncoder) encodeAll() error {
	for _, f := range e.fields {
		e.encodeField(f)
	}

	if e.work > maxSchemaBytes {
		return fmt.Errorf("its defaults expand to more than %d MiB", maxSchemaBytes>>20)
	}

	return nil
}

func (e *defaultEncoder) encodeField(f *field) {
	if value, ok := e.pending[f]; ok {
		delete(e.pending, f)
		f.encodedDefault, f.hasDefault = e.appendValue(nil, f.node, value)
	}
}

func (e *defaultEncoder) appendValue(dst []byte, n *node, value any) (_ []byte, ok bool) {
	if e.work++; e.work > maxSchemaBytes {
		return nil, false
	}

	if n.base == kindUnion {
		for i, branch := range n.branches {
			if out, ok := e.appendValue(appendCount(dst, i), branch, value); ok {
				return out, true
			}
		}

		return nil, false
	}

	switch value := value.(type) {
	case nil:
		return dst, n.base == kindNull
	case bool:
		return appendBoolean(dst, value), n.base == kindBoolean
	case string:
		return appendDefaultString(dst, n, value)
	case []any:
		return e.appendArray(dst, n, value)
	case map[string]any:
		if n.base == kindRecord {
			return e.appendRecord(dst, n, value)
		}

		return e.appendMap(dst, n, value)
	}

	return appendDefaultNumber(dst, n, fmt.Sprint(value))
}

func appendDefaultNumber(dst []byte, n *node, text string) (_ []byte, ok bool) {
	switch n.base {
	case kindInt, kindLong:
		if number, err := strconv.ParseFloat(text, 64); err == nil && strings.ContainsAny(text, ".eE") && math.Abs(number) < 1<<53 {
			text = strconv.FormatFloat(number, 'f', -1, 64) // such as 0.0 or 1e3
		}

		number, err := strconv.ParseInt(text, 10, baseColumns[n.base].Size)
		return binary.AppendVarint(dst, number), err == nil
	case kindFloat, kindDouble:
		number, err := strconv.ParseFloat(text, n.column.Size)
		return appendFloat(dst, n.base, number), err == nil
	}

	return nil, false
}

func appendDefaultString(dst []byte, n *node, text string) (_ []byte, ok bool) {
	switch n.base {
	case kindString:
		return appendBytes(dst, []byte(text)), true
	case kindEnum:
		index, ok := n.indexes[text]
		return appendCount(dst, index), ok
	case kindBytes, kindFixed:
		var data []byte
		for _, letter := range text {
			if letter > math.MaxUint8 {
				return nil, false
			}

			data = append(data, byte(letter))
		}

		if n.base == kindFixed {
			return append(dst, data...), len(data) == n.size
		}

		return appendBytes(dst, data), true
	}

	if text == "NaN" || text == "Infinity" || text == "-Infinity" {
		return appendDefaultNumber(dst, n, text)
	}

	return nil, false
}

func (e *defaultEncoder) appendArray(dst []byte, n *node, items []any) (_ []byte, ok bool) {
	if n.base != kindArray {
		return nil, false
	}

	dst, start := openBlock(dst)
	for _, item := range items {
		if dst, ok = e.appendValue(dst, n.element, item); !ok {
			return nil, false
		}
	}

	return closeBlock(dst, start, len(items)), true
}

func (e *defaultEncoder) appendMap(dst []byte, n *node, entries map[string]any) (_ []byte, ok bool) {
	if n.base != kindMap {
		return nil, false
	}

	dst, start := openBlock(dst)
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		if dst, ok = e.appendValue(appendBytes(dst, []byte(key)), n.element, entries[key]); !ok {
			return nil, false
		}
	}

	return closeBlock(dst, start, len(entries)), true
}

func (e *defaultEncoder) appendRecord(dst []byte, n *node, members map[string]any) (_ []byte, ok bool) {
	for i := range n.fields {
		f := &n.fields[i]
		if value, isGiven := members[f.avroName]; isGiven {
			dst, ok = e.appendValue(dst, f.node, value)
		} else {
			e.encodeField(f)
			e.work += 1 + len(f.encodedDefault)
			dst, ok = append(dst, f.encodedDefault...), f.hasDefault
		}

		if !ok || e.work > maxSchemaBytes {
			return nil, false
		}
	}

	return dst, true
}
