package tabular

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/message"
)

type namedType struct {
	name       string
	typ        message.Type
	size       int
	isUnsigned bool
}

// namedTypes has the usual name of each type first, and then those that people know from elsewhere.
var namedTypes = []namedType{
	{"boolean", message.TypeBool, 0, false},
	{"int8", message.TypeInt, 8, false},
	{"int16", message.TypeInt, 16, false},
	{"int32", message.TypeInt, 32, false},
	{"int64", message.TypeInt, 64, false},
	{"uint8", message.TypeInt, 8, true},
	{"uint16", message.TypeInt, 16, true},
	{"uint32", message.TypeInt, 32, true},
	{"uint64", message.TypeInt, 64, true},
	{"float32", message.TypeFloat, 32, false},
	{"double", message.TypeFloat, 64, false},
	{"decimal", message.TypeDecimal, 0, false},
	{"string", message.TypeText, 0, false},
	{"bytes", message.TypeBytes, 0, false},
	{"uuid", message.TypeUUID, 0, false},
	{"json", message.TypeJSON, 0, false},
	{"date", message.TypeDate, 0, false},
	{"time", message.TypeTime, 0, false},
	{"timestamp", message.TypeTimestamp, 0, false},
	{"timestamptz", message.TypeInstant, 0, false},

	{"bool", message.TypeBool, 0, false},
	{"bigint", message.TypeInt, 64, false},
	{"long", message.TypeInt, 64, false},
	{"float64", message.TypeFloat, 64, false},
	{"numeric", message.TypeDecimal, 0, false},
	{"text", message.TypeText, 0, false},
	{"varchar", message.TypeText, 0, false},
	{"binary", message.TypeBytes, 0, false},
}

var unitNames = map[int]string{milliseconds: "ms", microseconds: "us", nanoseconds: "ns"}

// typeName returns a type as the setting schema spells it.
func typeName(column *message.Column) string {
	switch kindOf(column) {
	case kindList:
		return "list<" + column.Nested.Element.Native + ">"
	case kindMap:
		return "map<" + column.Nested.Key.Native + ", " + column.Nested.Element.Native + ">"
	case kindStruct:
		members := make([]string, len(column.Nested.Fields))
		for i, member := range column.Nested.Fields {
			members[i] = member.Name + ": " + member.Native
		}

		return "struct<" + strings.Join(members, ", ") + ">"
	}

	if column.Type == message.TypeDecimal {
		return fmt.Sprintf("decimal(%d,%d)", column.Size, column.Scale)
	}

	for _, named := range namedTypes {
		if named.typ != column.Type || named.size != column.Size || named.isUnsigned != column.Unsigned {
			continue
		}

		if column.Scale > 0 {
			return named.name + "(" + unitNames[column.Scale] + ")"
		}

		return named.name
	}

	return "null"
}

var (
	errTooDeep     = fmt.Errorf("it has more than %d levels", maxDepth)
	errUnknownType = errors.New("use boolean, int8 to int64, uint8 to uint64, float32, double, decimal(P,S), string, bytes, uuid, json, " +
		"date, time, timestamp, timestamptz, list<T>, map<K, V> or struct<name: T>")
)

// typeParser reads a type such as map<string, list<decimal(12,2)>>.
type typeParser struct{ rest string }

func parseType(text string, depth int) (*field, error) {
	p := typeParser{text}
	parsed, err := p.parse(depth)
	if err == nil && strings.TrimSpace(p.rest) != "" {
		return nil, fmt.Errorf("unexpected %q", shorten(p.rest))
	}

	return parsed, err
}

// word reads up to the next punctuation.
func (p *typeParser) word() string {
	end := strings.IndexAny(p.rest, "<>(),:")
	if end < 0 {
		end = len(p.rest)
	}

	word := p.rest[:end]
	p.rest = p.rest[end:]

	return strings.TrimSpace(word)
}

func (p *typeParser) skip(punctuation string) (ok bool) {
	p.rest, ok = strings.CutPrefix(strings.TrimSpace(p.rest), punctuation)
	return ok
}

func (p *typeParser) expect(punctuation string) error {
	switch {
	case p.skip(punctuation):
		return nil
	case p.rest == "":
		return fmt.Errorf("%q is missing (in YAML, put quotes around a type with a comma)", punctuation)
	}

	return fmt.Errorf("expected %q before %q", punctuation, shorten(p.rest))
}

func (p *typeParser) parse(depth int) (*field, error) {
	name := strings.ToLower(p.word())
	switch name {
	case "list", "array":
		return p.parseNested(kindList, depth)
	case "map":
		return p.parseNested(kindMap, depth)
	case "struct":
		return p.parseNested(kindStruct, depth)
	}

	for _, named := range namedTypes {
		if named.name == name {
			return p.parseScalar(message.Column{Type: named.typ, Size: named.size, Unsigned: named.isUnsigned})
		}
	}

	return nil, errUnknownType
}

func (p *typeParser) parseScalar(column message.Column) (_ *field, err error) {
	switch column.Type {
	case message.TypeDecimal:
		column.Size, column.Scale, err = p.parseDigits()
	case message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		column.Scale, err = p.parseUnit()
	}

	column.Native = typeName(&column)

	return &field{column: column, isGiven: true}, err
}

func (p *typeParser) parseDigits() (precision, scale int, err error) {
	if p.skip("(") {
		if precision, err = strconv.Atoi(p.word()); err == nil && p.skip(",") {
			scale, err = strconv.Atoi(p.word())
		}
	}

	if err != nil || precision < 1 || precision > maxPrecision || scale < 0 || scale > precision {
		return 0, 0, fmt.Errorf("a decimal has 1 to %d digits, some of them after the point, as in decimal(12,2)", maxPrecision)
	}

	return precision, scale, p.expect(")")
}

func (p *typeParser) parseUnit() (int, error) {
	if !p.skip("(") {
		return microseconds, nil
	}

	word := p.word()
	for scale, name := range unitNames {
		if word == name || word == strconv.Itoa(scale) {
			return scale, p.expect(")")
		}
	}

	return 0, errors.New("the unit is ms, us or ns")
}

func (p *typeParser) parseNested(kind traits, depth int) (_ *field, err error) {
	if depth >= maxDepth {
		return nil, errTooDeep
	}

	parent := givenNested(kind)
	switch kind {
	case kindList:
		err = p.parseChild(parent, "<", "element", depth)
	case kindMap:
		err = p.parseEntry(parent, depth)
	default:
		err = p.expect("<")
		for more := true; more && err == nil; more = p.skip(",") {
			err = p.parseChild(parent, ":", p.word(), depth)
		}
	}

	if err != nil {
		return nil, err
	}

	return parent, p.expect(">")
}

func (p *typeParser) parseEntry(parent *field, depth int) error {
	if err := p.parseChild(parent, "<", "key", depth); err != nil {
		return err
	}

	if parent.children[0].column.Type == message.TypeJSON {
		return errors.New("the key of a map can't be nested or json")
	}

	return p.parseChild(parent, ",", "value", depth)
}

// parseChild reads a type after a punctuation mark.
func (p *typeParser) parseChild(parent *field, punctuation, name string, depth int) error {
	if err := p.expect(punctuation); err != nil {
		return err
	}

	child, err := p.parse(depth + 1)
	if err != nil {
		return err
	}

	return parent.addGiven(name, child)
}
