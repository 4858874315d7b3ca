// Package wire reads and writes the bytes by which a message names its schema in a registry. Unlike the
// functions of the client libraries, it allocates nothing.
package wire

import (
	"encoding/binary"
	"errors"
	"math"
	"strconv"

	"github.com/google/uuid"

	"github.com/mqbridge/mqb/message"
)

// The headers that may have the ID in place of the first bytes of a key or a value.
const (
	KeyHeader   = "__key_schema_id"
	ValueHeader = "__value_schema_id"
)

// Hint is for a payload for which LooksEncoded is true.
const Hint = "the payload looks like Avro, Protobuf or JSON with a schema id: to decode it, " +
	"begin the steps of the input with schema_registry: {url: URL}; in a copy, 'SOURCE|schema_registry?url=URL'"

// The first byte of an ID.
const (
	magicNumber = 0
	magicGUID   = 1
)

// ID names a schema by a positive Number, or else by a GUID.
type ID struct {
	Number uint32
	GUID   uuid.UUID
}

func (id ID) String() string {
	if id.Number == 0 {
		return id.GUID.String()
	}

	return strconv.FormatUint(uint64(id.Number), 10)
}

// Append appends the ID as messages have it.
func (id ID) Append(dst []byte) []byte {
	if id.Number == 0 {
		return append(append(dst, magicGUID), id.GUID[:]...)
	}

	return binary.BigEndian.AppendUint32(append(dst, magicNumber), id.Number)
}

// IsLikely reports whether the ID is in the range that registries count through. Other binary data
// rarely begins like that.
func (id ID) IsLikely() bool { return id.Number > 0 && id.Number < 1<<24 }

// CutID returns the ID that begins data, and the bytes after it.
func CutID(data []byte) (id ID, rest []byte, ok bool) {
	switch {
	case len(data) >= 5 && data[0] == magicNumber:
		id.Number = binary.BigEndian.Uint32(data[1:])
		return id, data[5:], id.Number > 0 && id.Number <= math.MaxInt32
	case len(data) >= 17 && data[0] == magicGUID:
		return ID{GUID: uuid.UUID(data[1:17])}, data[17:], true
	}

	return id, nil, false
}

// BeginsWithID reports whether a payload seems to begin with an ID.
func BeginsWithID(payload []byte) bool {
	return len(payload) >= 5 && payload[0] == magicNumber && ID{Number: binary.BigEndian.Uint32(payload[1:])}.IsLikely()
}

// LooksEncoded reports whether message i seems to name a schema.
func LooksEncoded(batch *message.Batch, i int) bool {
	_, hasHeader := batch.Meta(i, ValueHeader)
	return hasHeader || BeginsWithID(batch.Payload(i))
}

// maxIndexes is far more than the depth to which protoc nests declarations.
const maxIndexes = 100

var errIndexes = errors.New("the message indexes after the schema id are damaged")

// CutIndexes reads the path to a Protobuf message in its file, which follows the ID. It appends it to dst.
func CutIndexes(dst []int, data []byte) (indexes []int, rest []byte, err error) {
	count, size := binary.Varint(data)
	if size <= 0 || count < 0 || count > maxIndexes {
		return dst, nil, errIndexes
	}

	if data = data[size:]; count == 0 {
		return append(dst, 0), data, nil
	}

	for range count {
		index, size := binary.Varint(data)
		if size <= 0 || index < 0 || index > math.MaxInt32 {
			return dst, nil, errIndexes
		}

		dst, data = append(dst, int(index)), data[size:]
	}

	return dst, data, nil
}

// AppendIndexes is the reverse of CutIndexes. It appends nothing if there are no indexes.
func AppendIndexes(dst []byte, indexes []int) []byte {
	switch {
	case len(indexes) == 0:
		return dst
	case len(indexes) == 1 && indexes[0] == 0:
		return append(dst, 0)
	}

	dst = binary.AppendVarint(dst, int64(len(indexes)))
	for _, index := range indexes {
		dst = binary.AppendVarint(dst, int64(index))
	}

	return dst
}
