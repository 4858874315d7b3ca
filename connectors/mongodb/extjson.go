package mongodb

import (
	"math"
	"strconv"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/jsontext"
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
		return append(append(append(dst, `{"$oid":"`...), v.ObjectID().Hex()...), `"}`...)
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
	elements, _ := bson.Raw(v.Value).Elements()
	for i, e := range elements {
		if i > 0 {
			dst = append(dst, ',')
		}

		if v.Type != bson.TypeArray {
			dst = append(jsontext.AppendString(dst, []byte(e.Key())), ':')
		}

		dst = appendJSON(dst, e.Value())
	}

	return append(dst, end)
}
