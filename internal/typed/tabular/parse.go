package tabular

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/message"
)

// maxListValues bounds the memory of a record, in which each {} of a list may stand for many nulls.
const maxListValues = 4 << 20

var (
	errNotCovered    = errors.New("the record has a field or a type that the file's schema lacks")
	errSyntax        = errors.New("the payload is not a JSON object")
	errTooManyValues = fmt.Errorf("the lists and maps of the record have more than %d values (give them the type json with the setting schema)", maxListValues)
)

// parser checks a payload and converts it to a Record, in one pass and without allocations.
type parser struct {
	classifier
	record Record
	// given follows the settings bytes and on_inexact, and exact doesn't.
	given, exact scalar.Converter
	// checksShapes makes a value that adds to the shape of its field fail with errNotCovered.
	checksShapes bool
	// elements counts the elements of all lists and maps, and listValues their fields.
	elements, listValues int

	name     []byte
	unpacked []byte // nested values that were strings
	keys     []*Value
}

func newParser(settings colconv.Settings) parser {
	return parser{given: scalar.Converter{Settings: settings, HoldsInfinity: true}, exact: scalar.Converter{HoldsInfinity: true}}
}

func (p *parser) parse(root *binding, payload []byte) error {
	p.record.values, p.record.data, p.unpacked = p.record.values[:0], p.record.data[:0], p.unpacked[:0]
	p.elements, p.listValues = 0, 0
	p.given.Rounded().Truncate(0)

	at := jsontext.SkipSpace(payload, 0)
	if byteAt(payload, at) != '{' {
		return errSyntax
	}

	end, err := p.parseStruct(root, p.record.addNulls(1), payload, at)
	if err == nil && jsontext.SkipSpace(payload, end) != len(payload) {
		return errSyntax
	}

	return err
}

func byteAt(text []byte, at int) byte {
	if at < len(text) {
		return text[at]
	}

	return 0
}

// nextItem moves from an opening bracket, or from the end of an item, to the next item. After the last one,
// it moves past the closing bracket.
func nextItem(text []byte, at int, closer byte, isFirst bool) (next int, isDone bool, err error) {
	if isFirst {
		at++
	}

	at = jsontext.SkipSpace(text, at)
	switch letter := byteAt(text, at); {
	case letter == closer:
		return at + 1, true, nil
	case isFirst:
		return at, false, nil
	case letter == ',':
		return jsontext.SkipSpace(text, at+1), false, nil
	}

	return at, true, errSyntax
}

// cutName returns the quoted name of a member, and the position after its colon.
func cutName(text []byte, at int) (name []byte, next int, err error) {
	if byteAt(text, at) != '"' {
		return nil, at, errSyntax
	}

	end, problem := jsontext.SkipString(text, at)
	colon := jsontext.SkipSpace(text, end)
	if problem != jsontext.OK || byteAt(text, colon) != ':' {
		return nil, at, errSyntax
	}

	return text[at:end], colon + 1, nil
}

// parseValue converts the value at text[at] into a slot of the record, and returns where the value ends.
func (p *parser) parseValue(target *binding, slot uint32, text []byte, at int) (end int, err error) {
	at = jsontext.SkipSpace(text, at)

	var problem jsontext.Problem
	switch first := byteAt(text, at); {
	case first == '"' && target.takesStrings:
		return p.parseString(target, slot, text, at)
	case first == '"':
		if target.takesCommonCells {
			if value, size := parseCommonCell(target.field, text[at+1:]); size > 0 {
				p.record.values[slot] = Value{IsSet: true, Int: value}
				return at + size + len(`""`), nil
			}
		}

		end, problem = jsontext.SkipString(text, at)
	case first == '[' && target.nesting() == kindList:
		return p.parseList(target, slot, text, at)
	case first == '{' && target.nesting() == kindMap:
		return p.parseMap(target, slot, text, at)
	case first == '{' && target.nesting() == kindStruct && !p.isWrapped(target, text, at):
		return p.parseStruct(target, slot, text, at)
	default:
		end, problem = jsontext.Skip(text, at)
	}

	if problem != jsontext.OK {
		return end, errSyntax
	}

	return end, p.convert(target, slot, text[at:end])
}

// isWrapped reports whether an object is a scalar in extended JSON.
func (p *parser) isWrapped(target *binding, text []byte, at int) bool {
	if !isExtended(target.from) {
		return false
	}

	_, ok := p.extended(text[at:], target.from)

	return ok
}

func (p *parser) parseString(target *binding, slot uint32, text []byte, at int) (int, error) {
	data, end, problem := jsontext.AppendContent(p.record.data, text, at)
	if problem != jsontext.OK {
		return end, errSyntax
	}

	isSet := target.isGiven && !target.isPinned || !isNull(text[at:end], target.from)
	p.record.values[slot] = Value{IsSet: isSet, start: uint32(len(p.record.data)), end: uint32(len(data))}
	p.record.data = data

	return end, nil
}

func (p *parser) convert(target *binding, slot uint32, raw []byte) error {
	if isNull(raw, target.from) {
		return nil
	}

	if target.nesting() != 0 {
		return p.unpack(target, slot, raw)
	}

	if p.checksShapes && target.isOpen() && !target.shape.covers(p.shapeOf(raw, target.from, target.field)) ||
		target.column.Type == message.TypeUnknown {
		return errNotCovered
	}

	converter, name := &p.exact, ""
	if target.isGiven || target.isReplaced {
		converter, name = &p.given, target.roundedName
	}

	value, err := converter.ConvertField(raw, target.from, &target.column, name)
	switch {
	case err != nil:
		return unconvertible(raw, target.field, err)
	case target.column.Type == message.TypeJSON && hasLoneSurrogate(value.Bytes): // DuckDB would refuse the whole file
		return &fieldError{problem: "has half of a surrogate pair, which readers refuse in json (give the field the type string with the setting schema)"}
	case len(value.Bytes) > 0:
		p.setBytes(slot, value.Bytes)
	case target.column.Type == message.TypeFloat:
		p.record.values[slot] = Value{IsSet: !value.IsNull, Int: int64(math.Float64bits(value.Float))}
	default:
		p.record.values[slot] = Value{IsSet: !value.IsNull, Int: value.Int}
	}

	return nil
}

func (p *parser) setBytes(slot uint32, data []byte) {
	start := len(p.record.data)
	p.record.data = append(p.record.data, data...)
	p.record.values[slot] = Value{IsSet: true, start: uint32(start), end: uint32(len(p.record.data))}
}

// unpack handles a value of a nested field that doesn't begin with the right bracket.
func (p *parser) unpack(target *binding, slot uint32, raw []byte) error {
	if raw[0] == '"' && unpacksStrings(target.field, target.from) {
		if content := p.exact.Container(raw, target.from); content[0] != '"' {
			start := len(p.unpacked)
			p.unpacked = append(p.unpacked, content...)
			_, err := p.parseValue(target, slot, p.unpacked, start)

			return err
		}
	}

	if target.isGiven {
		return unfit(raw, target.field)
	}

	return errNotCovered
}

func (p *parser) parseStruct(target *binding, slot uint32, text []byte, at int) (end int, err error) {
	first := p.record.addNulls(len(target.parts))
	p.record.values[slot] = Value{IsSet: true, start: first}
	if len(target.parts) == 0 {
		p.setBytes(slot, []byte("{}"))
	}

	for index, isDone := 0, false; ; index++ {
		if index > 0 && byteAt(text, at) == ',' { // the usual case of nextItem, without a call
			at = jsontext.SkipSpace(text, at+1)
		} else if at, isDone, err = nextItem(text, at, '}', index == 0); isDone {
			return at, err
		}

		// Members mostly have the order of the fields.
		if index < len(target.parts) && hasPrefix(text[at:], target.parts[index].prefix) {
			at += len(target.parts[index].prefix)
		} else if index, at, err = p.findMember(target, text, at); err != nil {
			return at, err
		}

		member, memberSlot := &target.parts[index], first+uint32(index)
		if p.record.values[memberSlot].IsSet { // of a repeated name, the last value counts
			p.record.values[memberSlot] = Value{}
			if err := p.countElement(member); err != nil {
				return at, err
			}
		}

		if at, err = p.parseValue(member, memberSlot, text, at); err != nil {
			return at, inField(member.name, err)
		}
	}
}

func hasPrefix(text []byte, prefix string) bool {
	return len(text) >= len(prefix) && string(text[:len(prefix)]) == prefix
}

func (p *parser) findMember(parent *binding, text []byte, at int) (index, next int, err error) {
	name, next, err := cutName(text, at)
	if err != nil {
		return 0, at, err
	}

	p.name = jsontext.AppendUnescaped(p.name[:0], unquoted(name))
	index, ok := parent.indexes[string(p.name)]
	if !ok {
		return 0, at, errNotCovered
	}

	return index, next, nil
}

func (p *parser) countElement(element *binding) error {
	p.elements++
	if p.listValues += element.size; p.listValues > maxListValues {
		return errTooManyValues
	}

	return nil
}

func (p *parser) parseList(target *binding, slot uint32, text []byte, at int) (end int, err error) {
	p.record.values[slot] = Value{IsSet: true}
	for last, isDone := uint32(0), false; ; {
		if at, isDone, err = nextItem(text, at, ']', last == 0); isDone {
			return at, err
		}

		if err := p.countElement(&target.parts[0]); err != nil {
			return at, err
		}

		last = p.record.addElement(slot, last)
		if at, err = p.parseValue(&target.parts[0], last, text, at); err != nil {
			return at, err
		}
	}
}

func (p *parser) parseMap(target *binding, slot uint32, text []byte, start int) (at int, err error) {
	p.record.values[slot], at = Value{IsSet: true}, start
	for last, isDone := uint32(0), false; ; {
		if at, isDone, err = nextItem(text, at, '}', last == 0); isDone {
			break
		}

		last = p.record.addElement(slot, last)
		if at, err = p.parseEntry(target, last, text, at); err != nil {
			break
		}
	}

	if err == nil && p.hasRepeatedKey(&p.record.values[slot]) {
		err = &fieldError{problem: fmt.Sprintf("has the value %s, which repeats a key of a map (%s)", shorten(string(text[start:at])), schemaAdvice)}
	}

	return at, err
}

func (p *parser) parseEntry(target *binding, slot uint32, text []byte, at int) (end int, err error) {
	if err := p.countElement(target); err != nil {
		return at, err
	}

	name, at, err := cutName(text, at)
	if err != nil {
		return at, err
	}

	key := p.record.addNulls(2)
	p.record.values[slot] = Value{IsSet: true, start: key}
	if _, err := p.parseValue(&target.parts[0], key, name, 0); err != nil {
		return at, err
	}

	if end, err = p.parseValue(&target.parts[1], key+1, text, at); err != nil {
		return end, inField(string(unquoted(name)), err)
	}

	return end, nil
}

// hasRepeatedKey finds a map for which readers would refuse the whole file.
func (p *parser) hasRepeatedKey(entries *Value) bool {
	record := &p.record
	p.keys = p.keys[:0]
	for entry := record.First(entries); entry != nil; entry = record.Next(entry) {
		p.keys = append(p.keys, record.Field(entry, 0))
	}

	compare := func(a, b *Value) int {
		return cmp.Or(cmp.Compare(a.Int, b.Int), bytes.Compare(record.Bytes(a), record.Bytes(b)))
	}
	slices.SortFunc(p.keys, compare)

	return len(slices.CompactFunc(p.keys, func(a, b *Value) bool { return compare(a, b) == 0 })) < int(entries.Int)
}
