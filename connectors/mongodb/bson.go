package mongodb

import (
	"encoding/binary"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	dial "github.com/mqbridge/mqb/internal/db/mongodb"
)

func valueOf(e bsoncore.Element) bson.RawValue {
	return bson.RawValue{Type: bson.Type(e[0]), Value: e[len(e.KeyBytes())+2:]}
}

// isDollarName reports whether the server may take a field for an operator.
func isDollarName(name []byte) bool { return len(name) > 0 && name[0] == '$' }

// withoutFields returns a copy of a document that lacks some fields.
func withoutFields(doc bson.Raw, names ...string) bson.Raw {
	out := make([]byte, 4, len(doc))
	for e := range dial.FieldsOf(doc) {
		if !slices.Contains(names, string(e.KeyBytes())) {
			out = append(out, e...)
		}
	}

	return endDocument(out, 0)
}

func appendHeader(dst []byte, typ bson.Type, name string) []byte {
	return append(append(append(dst, byte(typ)), name...), 0)
}

func appendText(dst, text []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(text)+1))
	return append(append(dst, text...), 0)
}

func endDocument(dst []byte, start int) []byte {
	dst = append(dst, 0)
	binary.LittleEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst
}

func appendBool(dst []byte, value bool) []byte {
	if value {
		return append(dst, 1)
	}

	return append(dst, 0)
}

func appendBinary(dst []byte, subtype byte, data []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(data)))
	return append(append(dst, subtype), data...)
}

// beginDocument begins a field with a document or an array, for endDocument.
func beginDocument(dst []byte, typ bson.Type, name string) (out []byte, start int) {
	dst = appendHeader(dst, typ, name)
	return append(dst, 0, 0, 0, 0), len(dst)
}

func appendDocumentField(dst []byte, name string, doc []byte) []byte {
	return append(appendHeader(dst, bson.TypeEmbeddedDocument, name), doc...)
}
