package parquetread

import (
	"encoding/binary"
	"fmt"

	"github.com/parquet-go/bitpack/unsafecast"
	"github.com/parquet-go/parquet-go/encoding/alp"
	"github.com/parquet-go/parquet-go/format"
)

// valueDecoder reads the values of a page, in the form that a speller takes. Each is valid until the next call.
type valueDecoder interface{ next() []byte }

// valueDecoders has one decoder of each kind, so that a page allocates none.
type valueDecoders struct {
	plain    plainValues
	booleans booleanValues
	split    splitValues
	deltas   deltaValues
	prefixed prefixedValues
}

func (c *column) openValues(encoding format.Encoding, data cursor) valueDecoder {
	d := &c.decoders
	isBool := c.physical == format.Boolean

	switch {
	case len(data) == 0, encoding == format.Plain && !isBool: // a page of nulls may lack even its encoding's header
		d.plain = plainValues{rest: data, width: c.width}
		return &d.plain
	case encoding == format.RLEDictionary, encoding == plainDictionary:
		c.dictionary.indexes.reset(data[1:], int(data[0]))
		c.isSpelled = c.dictionary.isSpelled
		return &c.dictionary
	case encoding == format.Plain:
		d.booleans.bits = runDecoder{width: 1, packed: data, leftPacked: c.leftInPage}
		return &d.booleans
	case encoding == format.RLE && isBool:
		d.booleans.bits.reset(data.takeSized(), 1)
		return &d.booleans
	case encoding == format.ByteStreamSplit && c.width > 0 && !isBool:
		if len(data)%c.width != 0 {
			failShortPage()
		}

		d.split = splitValues{streams: data, count: len(data) / c.width, value: c.memory.resize(&c.scratch, int64(c.width), "a value")}
		return &d.split
	case encoding == format.DeltaBinaryPacked && (c.physical == format.Int32 || c.physical == format.Int64):
		d.deltas.numbers.reset(data)
		d.deltas.width = c.width
		return &d.deltas
	case encoding == format.DeltaLengthByteArray && c.physical == format.ByteArray:
		d.prefixed.suffixes.reset(data)
		return &d.prefixed.suffixes
	case encoding == format.DeltaByteArray && (c.physical == format.ByteArray || c.physical == format.FixedLenByteArray):
		d.prefixed.reset(c, data)
		return &d.prefixed
	case encoding == format.ALP && (c.physical == format.Float || c.physical == format.Double):
		d.plain = plainValues{rest: c.expandALP(data), width: c.width}
		return &d.plain
	}

	failEncoding(encoding)

	return nil
}

func failEncoding(encoding format.Encoding) {
	fail(fmt.Errorf("the Parquet file has encoding %d, %s, which is not supported for this column (write it with PLAIN)", int(encoding), encoding))
}

type plainValues struct {
	rest  cursor
	width int
}

func (v *plainValues) next() []byte {
	if v.width == 0 {
		return v.rest.takeSized()
	}

	return v.rest.take(v.width)
}

type booleanValues struct {
	bits  runDecoder
	value [1]byte
}

func (v *booleanValues) next() []byte {
	v.value[0] = byte(v.bits.next())
	return v.value[:]
}

// splitValues reads BYTE_STREAM_SPLIT: the first bytes of all values, then the second ones, and so on.
type splitValues struct {
	streams, value []byte
	index, count   int
}

func (v *splitValues) next() []byte {
	if v.index == v.count {
		failShortPage()
	}

	for i := range v.value {
		v.value[i] = v.streams[i*v.count+v.index]
	}

	v.index++

	return v.value
}

type deltaValues struct {
	numbers deltaDecoder
	width   int
	value   [8]byte
}

func (v *deltaValues) next() []byte {
	binary.LittleEndian.PutUint64(v.value[:], uint64(v.numbers.next()))
	return v.value[:v.width]
}

// sizedValues reads DELTA_LENGTH_BYTE_ARRAY: all lengths, then all bytes.
type sizedValues struct {
	lengths deltaDecoder
	rest    cursor
}

func (v *sizedValues) reset(data cursor) {
	v.lengths.reset(data)
	v.rest = v.lengths.following()
}

func (v *sizedValues) next() []byte { return v.rest.take(int(int32(v.lengths.next()))) }

// prefixedValues reads DELTA_BYTE_ARRAY, in which a value shares a prefix with the one before it. That one
// is in the column's scratch buffer.
type prefixedValues struct {
	column   *column
	prefixes deltaDecoder
	suffixes sizedValues
}

func (v *prefixedValues) reset(c *column, data cursor) {
	v.column, c.scratch = c, c.scratch[:0]
	v.prefixes.reset(data)
	v.suffixes.reset(v.prefixes.following())
}

func (v *prefixedValues) next() []byte {
	c := v.column
	previous, shared, suffix := c.scratch, int(int32(v.prefixes.next())), v.suffixes.next()
	size := shared + len(suffix)
	if shared < 0 || shared > len(previous) || c.width > 0 && size != c.width {
		failDamaged("a value has a prefix or a suffix of the wrong length")
	}

	if size > cap(previous) {
		copy(c.memory.resize(&c.scratch, int64(size)+int64(shared), "a value"), previous[:shared])
	}

	c.scratch = append(c.scratch[:shared], suffix...)

	return c.scratch
}

// expandALP returns a page of floats as PLAIN.
func (c *column) expandALP(data cursor) []byte {
	header := data
	count := int64(unsigned(header.take(7)[3:]))
	plain := c.memory.resize(&c.scratch, count*int64(c.width), "a page")

	var err error
	if c.physical == format.Float {
		err = decodeFloats(plain, data, new(alp.Encoding).DecodeFloat)
	} else {
		err = decodeFloats(plain, data, new(alp.Encoding).DecodeDouble)
	}

	if err != nil {
		failDamaged("%v", err)
	}

	return plain
}

func decodeFloats[F float32 | float64](plain, data []byte, decode func([]F, []byte) ([]F, error)) error {
	floats, err := decode(unsafecast.Slice[F](plain), data)
	if err == nil {
		_, err = binary.Encode(plain, binary.LittleEndian, floats)
	}

	return err
}
