package mongodb

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math"
	"math/big"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"

	dial "github.com/mqbridge/mqb/internal/db/mongodb"
)

// sortKey appends a key whose byte order is the server's order of the ids, without a collation. JSON can
// hold it. Stored positions contain these keys.
func sortKey(dst []byte, id bson.RawValue) []byte {
	switch id.Type {
	case bson.TypeMinKey:
		return append(dst, '0')
	case bson.TypeNull, bson.TypeUndefined:
		return append(dst, '1')
	case bson.TypeInt32:
		return numberKey(dst, float64(id.Int32()), 0)
	case bson.TypeInt64:
		n := id.Int64()
		f := min(float64(n), maxWholeDouble)
		return numberKey(dst, f, n-int64(f))
	case bson.TypeDouble:
		return numberKey(dst, id.Double(), 0)
	case bson.TypeDecimal128:
		return decimalKey(dst, id.Decimal128())
	case bson.TypeString, bson.TypeSymbol:
		return append(append(dst, '3'), id.Value[4:len(id.Value)-1]...)
	case bson.TypeEmbeddedDocument:
		return fieldsKey(append(dst, '4'), id)
	case bson.TypeArray:
		return fieldsKey(append(dst, '5'), id)
	case bson.TypeBinary:
		return hex.AppendEncode(fmt.Appendf(dst, "5%08x", len(id.Value)-5), id.Value[4:])
	case bson.TypeObjectID:
		return hex.AppendEncode(append(dst, '7'), id.Value)
	case bson.TypeBoolean:
		return append(dst, '8', '0'+id.Value[0])
	case bson.TypeDateTime:
		return fmt.Appendf(dst, "9%016x", uint64(id.DateTime())^1<<63)
	case bson.TypeTimestamp:
		t, i := id.Timestamp()
		return fmt.Appendf(dst, "a%08x%08x", t, i)
	case bson.TypeRegex:
		return hex.AppendEncode(append(dst, 'b'), id.Value)
	case bson.TypeDBPointer:
		return hex.AppendEncode(append(dst, 'c'), id.Value)
	case bson.TypeJavaScript:
		return hex.AppendEncode(append(dst, 'd'), id.Value[4:])
	case bson.TypeCodeWithScope:
		return hex.AppendEncode(append(dst, 'e'), id.Value[8:])
	}

	return append(dst, 'z')
}

// fieldsKey appends the key of a document or an array. The server compares the type of a field first,
// then its name, then its value.
func fieldsKey(dst []byte, v bson.RawValue) []byte {
	for e := range dial.FieldsOf(v.Value) {
		value := valueOf(e)
		key := sortKey(nil, value)
		if key[0] == '3' {
			key = bytes.ReplaceAll(key, []byte{0}, []byte{0, '~'}) // after the end of a shorter text
		}

		dst = append(dst, key[0])
		if value.Type == bson.TypeArray {
			dst = append(dst, 0) // before binary data, which has the same digit
		}

		dst = append(append(dst, e.KeyBytes()...), 0)
		dst = append(append(dst, key[1:]...), 0)
	}

	return dst
}

// maxWholeDouble is the largest double that fits into an int64.
const maxWholeDouble = 1<<63 - 1024

// numberKey appends the key of f + rest. rest is the rounding error of a number with more than 53 bits.
func numberKey(dst []byte, f float64, rest int64) []byte {
	bits := math.Float64bits(f + 0) // without negative zero
	switch {
	case math.IsNaN(f):
		bits = 0
	case f < 0:
		bits = ^bits
	default:
		bits |= 1 << 63
	}

	return fmt.Appendf(dst, "2%016x%04x", bits, rest+0x8000)
}

// decimalKey appends the key of the nearest double and the whole part of the rounding error. If that is
// not exact, the decimal's own exponent and digits follow.
func decimalKey(dst []byte, d bson.Decimal128) []byte {
	digits, exponent, err := d.BigInt()
	if sign := d.IsInf(); sign != 0 {
		return numberKey(dst, math.Inf(sign), 0)
	} else if err != nil {
		return numberKey(dst, math.NaN(), 0)
	}

	exact, _ := new(big.Rat).SetString(fmt.Sprintf("%de%d", digits, exponent))
	f, _ := exact.Float64()
	f = max(-math.MaxFloat64, min(f, math.MaxFloat64))
	if f == 1<<63 && exact.Cmp(new(big.Rat).SetFloat64(f)) < 0 {
		f = maxWholeDouble // as for an int64
	}

	rest := exact.Sub(exact, new(big.Rat).SetFloat64(f))
	whole, _ := new(big.Int).Div(rest.Num(), rest.Denom()).Float64()
	limited := max(-0x8000, min(whole, 0x7fff))
	dst = numberKey(dst, f, int64(limited))
	if rest.IsInt() && whole == limited && whole > -0x8000 {
		return dst
	}

	text, isNegative := strings.CutPrefix(digits.String(), "-")
	start := len(dst)
	dst = fmt.Appendf(dst, "%05d%s%s", 10_000+exponent+len(text), text, strings.Repeat("0", max(0, decimalDigits-len(text))))
	for i := start; isNegative && i < len(dst); i++ {
		dst[i] = '0' + '9' - dst[i]
	}

	return dst
}

// decimalDigits is the precision of a Decimal128.
const decimalDigits = 34

// collatedKey returns a key whose byte order is the order under a collation. In the server's sort key,
// each text is replaced by bytes that have this order.
func collatedKey(serverKey bson.RawValue) string { return hex.EncodeToString(sortKey(nil, serverKey)) }
