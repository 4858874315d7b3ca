package mongodb

import (
	"encoding/hex"
	"math"
	"strconv"
	"unicode/utf8"

	"go.mongodb.org/mongo-driver/v2/bson"

	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// appendJSON appends a BSON value as relaxed Extended JSON. Types that JSON lacks become
// objects such as {"$oid": "…"}. The driver's own encoder takes many times as long.
func appendJSON(dst []byte, v bson.RawValue) []byte {
	switch v.Type {
	case bson.TypeString:
		return jsontext.AppendString(dst, v.Value[4:len(v.Value)-1])
	case bson.TypeEmbeddedDocument, bson.TypeArray:
		return appendContainer(dst, v)
	case bson.TypeInt32:
		return strconv.AppendInt(dst, int64(v.Int32()), 10)
	case bson.TypeInt64:
		return strconv.AppendInt(dst, v.Int64(), 10)
	case bson.TypeBoolean:
		return strconv.AppendBool(dst, v.Boolean())
	case bson.TypeNull:
		return append(dst, "null"...)
	case bson.TypeObjectID:
		return append(hex.AppendEncode(append(dst, `{"$oid":"`...), v.Value), `"}`...)
	case bson.TypeDouble:
		if f := v.Double(); !math.IsNaN(f) && !math.IsInf(f, 0) {
			start := len(dst)
			dst = strconv.AppendFloat(dst, f, 'g', -1, 64)
			if _, err := strconv.ParseInt(string(dst[start:]), 10, 64); err == nil {
				dst = append(dst, ".0"...) // it stays a double when it is read back
			}

			return dst
		}
	case bson.TypeDateTime:
		if at := v.Time().UTC(); at.Year() >= 1970 && at.Year() <= 9999 {
			return append(at.AppendFormat(append(dst, `{"$date":"`...), "2006-01-02T15:04:05.999Z07:00"), `"}`...)
		}
	}

	// Rare types: take the value out of {"v":…}.
	text, err := bson.MarshalExtJSON(bson.D{{Key: "v", Value: v}}, false, false)
	if err != nil {
		return append(dst, "null"...)
	}

	return append(dst, text[len(`{"v":`):len(text)-1]...)
}

func appendContainer(dst []byte, v bson.RawValue) []byte {
	open, end := byte('{'), byte('}')
	if v.Type == bson.TypeArray {
		open, end = '[', ']'
	}

	dst = append(dst, open)
	start := len(dst)
	for e := range dial.FieldsOf(v.Value) {
		if len(dst) > start {
			dst = append(dst, ',')
		}

		if v.Type != bson.TypeArray {
			dst = append(jsontext.AppendString(dst, e.KeyBytes()), ':')
		}

		dst = appendJSON(dst, valueOf(e))
	}

	return append(dst, end)
}

// isPlainJSON reports whether appendValue gives a value back from its JSON, without the help of Extended
// JSON.
func isPlainJSON(v bson.RawValue, depth int) bool {
	switch v.Type {
	case bson.TypeInt32, bson.TypeBoolean, bson.TypeNull:
		return true
	case bson.TypeInt64:
		return v.Int64() != int64(int32(v.Int64()))
	case bson.TypeDouble:
		return !math.IsNaN(v.Double()) && !math.IsInf(v.Double(), 0)
	case bson.TypeString:
		return utf8.Valid(v.Value[4:])
	case bson.TypeEmbeddedDocument, bson.TypeArray:
		for e := range dial.FieldsOf(v.Value) {
			if isDollarName(e.KeyBytes()) || !utf8.Valid(e.KeyBytes()) || !isPlainJSON(valueOf(e), depth+1) {
				return false
			}
		}

		return depth < maxDepth
	}

	return false
}
