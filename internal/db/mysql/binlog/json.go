package binlog

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"math"
	"strconv"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// maxDepth is well above the 100 levels that the server allows.
const maxDepth = 200

// document writes MySQL's binary JSON as the server's text, without spaces.
type document struct {
	text []byte
	// unread bounds the work: entries of a malformed document could share their values.
	unread int
	failed bool
}

// appendDocument reads a JSON value of some bytes. The server takes an empty one for null.
func appendDocument(dst []byte, in *input, size int) []byte {
	stored := in.take(size)
	if len(stored) == 0 {
		return append(dst, "null"...)
	}

	d := document{text: dst, unread: len(stored)}
	if d.addValue(stored[0], stored[1:], 0); d.failed {
		in.fail()
	}

	return d.text
}

func (d *document) addValue(kind byte, stored []byte, depth int) {
	in := input{rest: stored}
	switch kind {
	case replication.JSONB_SMALL_OBJECT, replication.JSONB_LARGE_OBJECT, replication.JSONB_SMALL_ARRAY, replication.JSONB_LARGE_ARRAY:
		d.addContainer(kind, stored, depth+1)
	case replication.JSONB_LITERAL:
		d.text = append(d.text, [...]string{"null", "true", "false"}[in.little(1)%3]...)
	case replication.JSONB_INT16, replication.JSONB_INT32, replication.JSONB_INT64:
		d.text = strconv.AppendInt(d.text, in.signed(2<<((kind-replication.JSONB_INT16)/2)), 10)
	case replication.JSONB_UINT16, replication.JSONB_UINT32, replication.JSONB_UINT64:
		d.text = strconv.AppendUint(d.text, in.little(2<<((kind-replication.JSONB_UINT16)/2)), 10)
	case replication.JSONB_DOUBLE:
		d.addDouble(math.Float64frombits(in.little(8)))
	case replication.JSONB_STRING:
		d.text = jsontext.AppendString(d.text, d.takeString(&in))
	case replication.JSONB_OPAQUE:
		d.addOpaque(byte(in.little(1)), d.takeString(&in))
	default:
		d.failed = true
	}

	d.failed = d.failed || in.failed
}

// take is input.take for bytes that belong to only one value.
func (d *document) take(in *input, size int) []byte {
	if d.unread -= size; d.unread < 0 {
		in.fail()
	}

	return in.take(size)
}

func (d *document) takeString(in *input) []byte {
	size, used := binary.Uvarint(in.rest)
	if used <= 0 {
		in.fail()
	}

	in.take(used)
	return d.take(in, int(size))
}

// addContainer adds an object or an array. Its count and its size are followed by an entry for each key
// and one for each value. Entries have offsets, or small values themselves.
func (d *document) addContainer(kind byte, stored []byte, depth int) {
	width, brackets, keyEntry := 2, "[]", 0
	if kind == replication.JSONB_LARGE_OBJECT || kind == replication.JSONB_LARGE_ARRAY {
		width = 4
	}

	if kind == replication.JSONB_SMALL_OBJECT || kind == replication.JSONB_LARGE_OBJECT {
		brackets, keyEntry = "{}", width+2
	}

	in := input{rest: stored}
	count, _ := int(in.little(width)), in.take(width)
	keys, values := input{rest: d.take(&in, count*keyEntry)}, input{rest: d.take(&in, count*(1+width))}
	d.failed = d.failed || in.failed || depth > maxDepth

	d.text = append(d.text, brackets[0])
	for i := 0; i < count && !d.failed; i++ {
		if i > 0 {
			d.text = append(d.text, ',')
		}

		key, at := input{rest: stored}, input{rest: stored}
		if keyEntry > 0 {
			key.take(int(keys.little(width)))
			d.text = append(jsontext.AppendString(d.text, d.take(&key, int(keys.little(2)))), ':')
		}

		switch kind := byte(values.little(1)); {
		case kind == replication.JSONB_LITERAL, kind == replication.JSONB_INT16, kind == replication.JSONB_UINT16,
			width == 4 && (kind == replication.JSONB_INT32 || kind == replication.JSONB_UINT32):
			d.addValue(kind, values.take(width), depth)
		default:
			at.take(int(values.little(width)))
			d.addValue(kind, at.rest, depth)
		}

		d.failed = d.failed || key.failed
	}

	d.text = append(d.text, brackets[1])
}

// addDouble writes 1.0, 0.00001, 1e15 and 1.5e-16, as the server does.
func (d *document) addDouble(number float64) {
	if math.IsNaN(number) || math.IsInf(number, 0) {
		d.failed = true
		return
	}

	start := len(d.text)
	if size := math.Abs(number); size == 0 || size >= 1e-15 && size < 1e15 || size >= 1e15 && number != math.Trunc(number) {
		if d.text = strconv.AppendFloat(d.text, number, 'f', -1, 64); bytes.IndexByte(d.text[start:], '.') < 0 {
			d.text = append(d.text, ".0"...)
		}

		return
	}

	d.text = strconv.AppendFloat(d.text, number, 'e', -1, 64)
	if plus := bytes.IndexByte(d.text[start:], '+'); plus >= 0 {
		d.text = append(d.text[:start+plus], d.text[start+plus+1:]...)
	}
}

// addOpaque adds a value of a type that JSON lacks.
func (d *document) addOpaque(columnType byte, stored []byte) {
	in := input{rest: stored}
	if columnType == gomysql.MYSQL_TYPE_NEWDECIMAL {
		digits, scale := int(in.little(1)), int(in.little(1))
		d.text = appendDecimal(d.text, &in, digits, scale)
		d.failed = d.failed || in.failed
		return
	}

	d.text = append(d.text, '"')
	switch columnType {
	case gomysql.MYSQL_TYPE_DATE:
		d.text = unpackMoment(in.signed(8), true).appendDate(d.text)
	case gomysql.MYSQL_TYPE_TIME:
		d.text = unpackMoment(in.signed(8), false).appendTime(d.text, maxSecondDigits)
	case gomysql.MYSQL_TYPE_DATETIME, gomysql.MYSQL_TYPE_TIMESTAMP:
		d.text = unpackMoment(in.signed(8), true).appendBoth(d.text, maxSecondDigits)
	default:
		const lineBytes = 57 // which are 76 characters
		d.text = append(strconv.AppendUint(append(d.text, "base64:type"...), uint64(columnType), 10), ':')
		for len(in.rest) > lineBytes {
			d.text = append(base64.StdEncoding.AppendEncode(d.text, in.take(lineBytes)), `\n`...)
		}

		d.text = base64.StdEncoding.AppendEncode(d.text, in.rest)
	}

	d.text, d.failed = append(d.text, '"'), d.failed || in.failed
}
