package parquetread

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/spell"
)

// The lowest two bits of an encoded variant, as in the format's VariantEncoding.md.
const (
	variantPrimitive = iota
	variantShortText
	variantObject
	variantArray
)

var errVariant = fmt.Errorf("has a VARIANT that is invalid, of a newer version, or deeper than %d levels", maxDepth)

const sizedWidth = -1

type primitiveType struct {
	width int
	spell speller
}

// variantPrimitives is indexed by the other six bits.
var variantPrimitives = []primitiveType{
	{0, constantSpeller("null")},
	{0, constantSpeller("true")},
	{0, constantSpeller("false")},
	{1, spellShortInt},
	{2, spellShortInt},
	{4, spellSigned},
	{8, spellSigned},
	{8, spellFloat64},
	{5, spellVariantDecimal},
	{9, spellVariantDecimal},
	{17, spellVariantDecimal},
	{4, spellDate},
	{8, timeSpeller(spell.Instant, 6)},
	{8, timeSpeller(spell.Timestamp, 6)},
	{4, spellFloat32},
	{sizedWidth, spellBytes},
	{sizedWidth, spellText},
	{8, timeSpeller(spell.Time, 6)},
	{8, timeSpeller(spell.Instant, 9)},
	{8, timeSpeller(spell.Timestamp, 9)},
	{16, spellUUID},
}

// variantMoments has the dates and timestamps of variantPrimitives, by their index.
var variantMoments = map[int]logicalType{
	11: {kind: logicalDate},
	12: {kind: logicalTimestamp, scale: 6},
	13: {kind: logicalTimestamp, scale: 6},
	18: {kind: logicalTimestamp, scale: 9},
	19: {kind: logicalTimestamp, scale: 9},
}

// primitivesOf returns variantPrimitives with the infinite values of a writer.
func primitivesOf(createdBy string) []primitiveType {
	primitives := slices.Clone(variantPrimitives)
	for i, moment := range variantMoments {
		if hasInfinity(moment, createdBy) {
			primitives[i].spell = withInfinity(primitives[i].spell, primitives[i].width)
		}
	}

	return primitives
}

func constantSpeller(text string) speller {
	return func(dst, _ []byte) ([]byte, error) { return append(dst, text...), nil }
}

func spellShortInt(dst, value []byte) ([]byte, error) {
	unused := 64 - 8*len(value)
	return strconv.AppendInt(dst, int64(unsigned(value))<<unused>>unused, 10), nil
}

// spellVariantDecimal reads a scale and a little-endian number.
func spellVariantDecimal(dst, value []byte) ([]byte, error) {
	unscaled := append(make([]byte, 0, 16), value[1:]...)
	slices.Reverse(unscaled)

	return spell.DecimalBytes(dst, unscaled, int(value[0])), nil
}

// variantCursor is the rest of a variant. Unlike a short page, a short variant refuses only its record.
type variantCursor struct {
	rest    []byte
	isShort bool
}

func (c *variantCursor) take(size uint64) (data []byte) {
	if c.isShort = c.isShort || size > uint64(len(c.rest)); !c.isShort {
		data, c.rest = c.rest[:size], c.rest[size:]
	}

	return data
}

func (c *variantCursor) takeNumber(width uint64) uint64 { return unsigned(c.take(width)) }

// variantNames are the names to which the objects of a variant refer by number.
type variantNames struct {
	isValid       bool
	count, width  uint64
	offsets, text []byte
}

func readVariantNames(metadata []byte) (n variantNames) {
	const version = 1

	c := variantCursor{rest: metadata}
	header := c.takeNumber(1)
	n.width = header>>6 + 1
	if n.count = c.takeNumber(n.width); n.count > 0 {
		n.offsets = c.take((n.count + 1) * n.width)
	}

	n.text, n.isValid = c.rest, !c.isShort && header&0x0f == version

	return n
}

func (n *variantNames) name(index uint64) (name []byte, ok bool) {
	if !n.isValid || index >= n.count {
		return nil, false
	}

	bounds := variantCursor{rest: n.offsets[index*n.width:]}
	start, end := bounds.takeNumber(n.width), bounds.takeNumber(n.width)
	if start > end || end > uint64(len(n.text)) {
		return nil, false
	}

	return n.text[start:end], true
}

func (a *assembler) refuseVariant(dst []byte) []byte {
	a.refuse(errVariant)
	return dst
}

// appendEncoded appends the value at the start of data.
func (a *assembler) appendEncoded(dst, data []byte, depth int) []byte {
	if len(data) == 0 || depth > maxDepth || !a.metadata.isValid {
		return a.refuseVariant(dst)
	}

	c, header, start := variantCursor{rest: data[1:]}, uint64(data[0]>>2), len(dst)
	size, speller := header, spellText

	switch data[0] & 3 {
	case variantObject:
		return jsontext.CloseObject(a.appendEncodedItems(dst, data, depth), start)
	case variantArray:
		return append(a.appendEncodedItems(append(dst, '['), data, depth), ']')
	case variantShortText:
	case variantPrimitive:
		if header >= uint64(len(a.primitives)) {
			return a.refuseVariant(dst)
		}

		primitive := a.primitives[header]
		if size, speller = uint64(primitive.width), primitive.spell; primitive.width == sizedWidth {
			size = c.takeNumber(lengthBytes)
		}
	}

	value := c.take(size)
	if c.isShort {
		return a.refuseVariant(dst)
	}

	return a.appendSpelled(dst, speller, value)
}

// appendEncodedItems appends the inside of an array, or the members of an object with a comma before each.
// Items can share their bytes, so only the limit of the record bounds the work.
func (a *assembler) appendEncodedItems(dst, data []byte, depth int) []byte {
	header, isObject := uint64(data[0]>>2), data[0]&3 == variantObject
	offsetWidth, nameWidth, countWidth := header&3+1, uint64(0), 1+3*(header>>2&1)
	if isObject {
		nameWidth, countWidth = header>>2&3+1, 1+3*(header>>4&1)
	}

	c := variantCursor{rest: data[1:]}
	count := c.takeNumber(countWidth)
	names, offsets := variantCursor{rest: c.take(count * nameWidth)}, variantCursor{rest: c.take(count * offsetWidth)}
	values := c.take(c.takeNumber(offsetWidth))
	if c.isShort {
		return a.refuseVariant(dst)
	}

	for i := uint64(0); i < count && a.hasRoom(dst, 0); i++ {
		if isObject {
			name, ok := a.metadata.name(names.takeNumber(nameWidth))
			if !ok {
				return a.refuseVariant(dst)
			}

			dst = append(a.appendSpelled(append(dst, ','), spellText, name), ':')
		} else if i > 0 {
			dst = append(dst, ',')
		}

		offset := min(offsets.takeNumber(offsetWidth), uint64(len(values)))
		dst = a.appendEncoded(dst, values[offset:], depth+1)
	}

	return dst
}
