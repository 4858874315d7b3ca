package mongodb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// maxDepth is how deep MongoDB nests documents.
const maxDepth = 100

var (
	errTooDeep = fmt.Errorf("it is nested deeper than the %d levels of MongoDB", maxDepth)
	errNULName = errors.New("a field name contains a NUL character, which MongoDB can't store")
)

// appendValue appends the JSON value that begins at p[i] as BSON. p must be valid JSON.
//
// Numbers become int32, int64 or double, as mongoimport does. Larger integers become
// decimals, so that no digit is lost. Extended JSON such as {"$oid": …} keeps its type.
func appendValue(dst, p []byte, i, depth int) (out []byte, end int, typ bson.Type, err error) {
	switch p[i] {
	case '"':
		start := len(dst)
		dst = append(dst, 0, 0, 0, 0)
		dst, end, _ = jsontext.AppendContent(dst, p, i)
		dst = append(dst, 0)
		binary.LittleEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
		return dst, end, bson.TypeString, nil
	case '{':
		if first := jsontext.SkipSpace(p, i+1); bytes.HasPrefix(p[first:], []byte(`"$`)) {
			return appendExtended(dst, p, i)
		}

		dst, end, err = appendObject(dst, p, i, depth, nil)
		return dst, end, bson.TypeEmbeddedDocument, err
	case '[':
		dst, end, err = appendArray(dst, p, i, depth)
		return dst, end, bson.TypeArray, err
	case 't':
		return append(dst, 1), i + len("true"), bson.TypeBoolean, nil
	case 'f':
		return append(dst, 0), i + len("false"), bson.TypeBoolean, nil
	case 'n':
		return dst, i + len("null"), bson.TypeNull, nil
	}

	end = i
	for end < len(p) && (p[end]-'0' <= 9 || bytes.IndexByte([]byte("+-.eE"), p[end]) >= 0) {
		end++
	}

	dst, typ, err = appendNumber(dst, p[i:end])
	return dst, end, typ, err
}

// appendObject appends the object at p[i]. If id isn't nil, it gets the top-level field _id,
// which the document then lacks.
func appendObject(dst, p []byte, i, depth int, id *element) (out []byte, end int, err error) {
	if depth == maxDepth {
		return dst, 0, errTooDeep
	}

	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	for i = jsontext.SkipSpace(p, i+1); p[i] != '}'; i = jsontext.SkipSpace(p, i) {
		if p[i] == ',' {
			i = jsontext.SkipSpace(p, i+1)
		}

		field := len(dst)
		dst = append(dst, 0) // the type
		dst, i, _ = jsontext.AppendContent(dst, p, i)
		name := dst[field+1:]
		if bytes.IndexByte(name, 0) >= 0 {
			return dst, 0, errNULName
		}

		isID := id != nil && string(name) == "_id"
		dst = append(dst, 0)
		value := len(dst)
		i = jsontext.SkipSpace(p, jsontext.SkipSpace(p, i)+1) // after the colon
		var typ bson.Type
		if dst, i, typ, err = appendValue(dst, p, i, depth+1); err != nil {
			return dst, 0, err
		}

		dst[field] = byte(typ)
		if isID {
			id.set(typ, dst[value:])
			dst = dst[:field]
		}
	}

	return endDocument(dst, start), i + 1, nil
}

func appendArray(dst, p []byte, i, depth int) (out []byte, end int, err error) {
	if depth == maxDepth {
		return dst, 0, errTooDeep
	}

	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	i = jsontext.SkipSpace(p, i+1)
	for n := int64(0); p[i] != ']'; n++ {
		if p[i] == ',' {
			i = jsontext.SkipSpace(p, i+1)
		}

		field := len(dst)
		dst = strconv.AppendInt(append(dst, 0), n, 10)
		dst = append(dst, 0)
		var typ bson.Type
		if dst, i, typ, err = appendValue(dst, p, i, depth+1); err != nil {
			return dst, 0, err
		}

		dst[field] = byte(typ)
		i = jsontext.SkipSpace(p, i)
	}

	return endDocument(dst, start), i + 1, nil
}

func appendNumber(dst, text []byte) ([]byte, bson.Type, error) {
	if !bytes.ContainsAny(text, ".eE") {
		n, err := strconv.ParseInt(string(text), 10, 64)
		switch {
		case err == nil && n == int64(int32(n)):
			return binary.LittleEndian.AppendUint32(dst, uint32(n)), bson.TypeInt32, nil
		case err == nil:
			return binary.LittleEndian.AppendUint64(dst, uint64(n)), bson.TypeInt64, nil
		}

		if d, err := bson.ParseDecimal128(string(text)); err == nil {
			high, low := d.GetBytes()
			dst = binary.LittleEndian.AppendUint64(dst, low)
			return binary.LittleEndian.AppendUint64(dst, high), bson.TypeDecimal128, nil
		}
	}

	f, err := strconv.ParseFloat(string(text), 64)
	if err != nil {
		return dst, 0, fmt.Errorf("the number %.40s is too large: the limit is about 1.8e308", text)
	}

	return binary.LittleEndian.AppendUint64(dst, math.Float64bits(f)), bson.TypeDouble, nil
}

// appendExtended appends an object whose first field begins with $. The driver knows what
// types such fields stand for. Other objects remain as they are.
func appendExtended(dst, p []byte, i int) (out []byte, end int, typ bson.Type, err error) {
	end, _ = jsontext.Skip(p, i)
	text := append(append([]byte(`{"v":`), p[i:end]...), '}')
	var doc bson.Raw
	if err := bson.UnmarshalExtJSON(text, false, &doc); err != nil {
		return dst, 0, 0, fmt.Errorf("%.60s is not valid extended JSON: %w", p[i:end], err)
	}

	v := doc.Lookup("v")
	return append(dst, v.Value...), end, v.Type, nil
}

// element is a BSON value with its type.
type element struct {
	typ   bson.Type
	value []byte
}

func (e *element) set(typ bson.Type, value []byte) {
	e.typ, e.value = typ, append(e.value[:0], value...)
}

func (e *element) clear() { e.typ, e.value = 0, e.value[:0] }

// appendTo appends the value as a field.
func (e *element) appendTo(dst []byte, name string) []byte {
	dst = append(append(dst, byte(e.typ)), name...)
	return append(append(dst, 0), e.value...)
}
