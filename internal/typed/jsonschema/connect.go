package jsonschema

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"

	library "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/message"
)

// keywordType has the type of Kafka Connect. Its converter puts the name of a logical type into the title.
const keywordType = "connect.type"

// keyword returns a value that the library ignores, or nil.
func (d *describer) keyword(schema *library.Schema, names ...string) any {
	document, path := locate(schema)
	value := d.parsed[document]
	for _, token := range append(path, names...) {
		object, _ := value.(map[string]any)
		list, _ := value.([]any)
		if at, err := strconv.Atoi(token); err == nil && at < len(list) {
			value = list[at]
		} else {
			value = object[token]
		}
	}

	return value
}

func (d *describer) parameter(schema *library.Schema, name string) (_ int, ok bool) {
	number, err := strconv.Atoi(fmt.Sprint(d.keyword(schema, "connect.parameters", name)))
	return number, err == nil
}

// applyConnect adds what Kafka Connect and Debezium say about a value. The type stays that of the JSON,
// since existing files, tables and derived schemas have it.
func (d *describer) applyConnect(column *message.Column, schema *library.Schema) {
	switch unit := connect.UnitOf(schema.Title); {
	case column.Type == message.TypeInt && unit != message.Unit{}:
		column.Unit, column.Native, d.hasUnits = unit, schema.Title, true
	case column.Type == message.TypeText && schema.Title == "" && d.keyword(schema, keywordType) == connect.Bytes:
		column.Native = colconv.Base64Text
	}
}

// checkUnits refuses numbers that would stand for other times in this schema.
func (s *Schema) checkUnits(from *message.Table) error {
	for i := 0; s.hasUnits && from != nil && i < len(from.Columns); i++ {
		column := &from.Columns[i]
		has := cmp.Or(column.Element, column).Unit
		if has.Tick == 0 || s.table.Index(column.Name) < 0 {
			continue
		}

		target := &s.table.Columns[s.table.Index(column.Name)]
		if wanted := cmp.Or(target.Element, target).Unit; wanted.Tick != 0 && wanted.Tick != has.Tick {
			return fields.InField(column.Name, fmt.Errorf("counts %s, but the schema wants %s (use a schema with the same unit)", has, wanted))
		}
	}

	return nil
}

// decimalPlan says where a value has decimals. The converter declares them as numbers, but writes their
// unscaled bytes in base64 unless decimal.format is NUMERIC.
type decimalPlan struct {
	isDecimal, hasScale bool
	scale               int
	members             map[string]*decimalPlan
	others              *decimalPlan // for elements, and the values of a map
}

// planConnect also lets a value match several branches of the converter's unions, such as int32 and int64.
func (d *describer) planConnect(schema *library.Schema) *decimalPlan {
	if schema == nil {
		return nil
	}

	schema, kind, _ := resolve(schema)
	if known := d.plans[schema]; known != nil {
		return known
	}

	if schema.AnyOf == nil && slices.ContainsFunc(schema.OneOf, func(branch *library.Schema) bool { return d.keyword(branch, "connect.index") != nil }) {
		schema.AnyOf, schema.OneOf = schema.OneOf, nil
	}

	plan := &decimalPlan{isDecimal: kind == "number" && schema.Title == connect.NameDecimal, members: map[string]*decimalPlan{}}
	plan.scale, plan.hasScale = d.parameter(schema, connect.ParameterScale)
	d.plans[schema], d.hasDecimals = plan, d.hasDecimals || plan.isDecimal
	for name, property := range schema.Properties {
		plan.members[name] = d.planConnect(property)
	}

	others, _ := cmp.Or(schema.Items, schema.AdditionalProperties).(*library.Schema)
	plan.others = d.planConnect(cmp.Or(others, schema.Items2020))

	return plan
}

// appendValue appends compact JSON in which all decimals are numbers. p may be nil.
func (p *decimalPlan) appendValue(dst, value []byte, decodes bool) (_ []byte, err error) {
	switch {
	case p != nil && p.isDecimal && value[0] == '"':
		return p.appendDecimal(dst, value[1:len(value)-1], decodes)
	case p == nil || value[0] != '{' && value[0] != '[':
		return jsontext.AppendCompact(dst, value), nil
	}

	dst = append(dst, value[0])
	for members, ok := jsontext.NewMembers(value); ok && members.Next(); dst = append(dst, ',') {
		dst = append(append(append(dst, '"'), members.Name...), '"', ':')
		name := jsontext.AppendUnescaped(make([]byte, 0, 64), members.Name)
		if dst, err = cmp.Or(p.members[string(name)], p.others).appendValue(dst, members.Value, decodes); err != nil {
			return nil, fields.InField(string(name), err)
		}
	}

	for elements, ok := jsontext.NewElements(value); ok && elements.Next(); dst = append(dst, ',') {
		if dst, err = p.others.appendValue(dst, elements.Value, decodes); err != nil {
			return nil, err
		}
	}

	return append(bytes.TrimSuffix(dst, []byte(",")), value[len(value)-1]), nil
}

var errNoDecimal = errors.New("is not a decimal of Kafka Connect")

// appendDecimal takes base64 from the converter, and digits from a route. "1234" could be either.
func (p *decimalPlan) appendDecimal(dst, content []byte, decodes bool) ([]byte, error) {
	if !decodes {
		if !jsontext.Valid(content) || len(bytes.Trim(content, "0123456789+-.eE")) > 0 {
			return nil, errNoDecimal
		}

		return append(dst, content...), nil
	}

	unscaled, err := base64.StdEncoding.AppendDecode(make([]byte, 0, 64), jsontext.AppendUnescaped(make([]byte, 0, 64), content))
	if err != nil || len(unscaled) == 0 || !p.hasScale {
		return nil, errNoDecimal
	}

	quoted, err := fields.AppendDecimal(dst, unscaled, int64(p.scale))
	return append(quoted[:len(dst)], bytes.Trim(quoted[len(dst):], `"`)...), err
}
