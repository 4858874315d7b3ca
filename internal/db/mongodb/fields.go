package mongodb

import (
	"strings"
	"unsafe"

	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/mqbridge/mqb/internal/db"
)

// appendWithout appends a document or an array without the fields at some paths, such as login.password. A path passes
// through arrays as if they weren't there. The _id of a whole document always stays as it is.
func (m *RowMaker) appendWithout(dst, document []byte, isArray bool, paths []string) []byte {
	isWhole, used := len(dst) == 0, len(m.paths)
	start, dst := bsoncore.AppendDocumentStart(dst)
	for field := range FieldsOf(document) {
		key, kind := field.KeyBytes(), bsoncore.Type(field[0])
		name := unsafe.String(unsafe.SliceData(key), len(key))

		inner, isExcluded := paths, false
		if isWhole && name == "_id" {
			inner = nil
		} else if !isArray {
			m.paths, isExcluded = appendInnerPaths(m.paths[:used], paths, name)
			inner = m.paths[used:]
		}

		switch header := len(key) + 2; {
		case isExcluded:
		case len(inner) > 0 && (kind == bsoncore.TypeEmbeddedDocument || kind == bsoncore.TypeArray):
			dst = m.appendWithout(append(dst, field[:header]...), field[header:], kind == bsoncore.TypeArray, inner)
		default:
			dst = append(dst, field...)
		}
	}

	m.paths = m.paths[:used]
	dst, _ = bsoncore.AppendDocumentEnd(dst, start)
	return dst
}

// appendInnerPaths appends the rest of each path that leads into a field, unless one names the field itself.
func appendInnerPaths(dst, paths []string, name string) (_ []string, isExcluded bool) {
	for _, path := range paths {
		if db.MatchesName(path, name) { // a name may have dots, too
			return dst, true
		}

		if first, rest, isNested := strings.Cut(path, "."); isNested && db.MatchesName(first, name) {
			dst = append(dst, rest)
		}
	}

	return dst, false
}
