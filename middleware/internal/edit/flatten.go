package edit

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/route"
)

type flattenConfig struct {
	Separator string `yaml:"separator" default:"_" short:"true" doc:"The text between the names of a path."`
}

func (*flattenConfig) Summary() string {
	return "Moves the fields of nested objects to the top level, so `{\"user\":{\"id\":1}}` becomes `{\"user_id\":1}`. " +
		"If two fields get the same name, the record is bad." + seeGuide + "\n\n" +
		"These stay whole: lists, empty objects, the maps of a schema, the columns of a primary key, and MongoDB's values such as `{\"$date\":…}`. " +
		"A null struct of Avro, Protobuf or Parquet gives a null for each of its fields. " +
		"If an output applies changes by key, an object in a JSON column is bad, since an update wouldn't clear the fields that it removes. " +
		"Copy such fields with `set`. Documents straight from MongoDB have no such limit."
}

func (c *flattenConfig) FromScalar(text string) error {
	c.Separator = text
	return nil
}

func (c *flattenConfig) Validate() error {
	if c.Separator == "" {
		return &route.ConfigError{Field: "separator", Msg: "is empty", Hint: "flatten: {separator: _}"}
	}

	return nil
}

func (*flattenConfig) capabilities() route.MiddlewareCapabilities {
	return editCapabilities(true, false)
}

// TraceKey implements route.KeyTracer. The field a_b_c may come from a, or from a_b.
func (c *flattenConfig) TraceKey(part route.KeyPart) ([]route.KeyPart, bool) {
	from := []route.KeyPart{part}
	for end := 1; part.Namespace == "payload" && end < len(part.Name); end++ {
		if strings.HasPrefix(part.Name[end:], c.Separator) {
			from = append(from, route.KeyPart{Namespace: "payload", Name: part.Name[:end]})
		}
	}

	return from, true
}

// FieldAfter implements deleteguard.FieldKeeper. Only objects go, and those match no test of a filter.
func (*flattenConfig) FieldAfter(name string) (string, bool) { return name, true }

func (c *flattenConfig) open(w worker) connectors.Middleware {
	return newEditor(w, &flattener{separator: c.Separator, path: w.stage.path}, nil, "")
}

// flattener is the operation of flatten.
type flattener struct {
	separator string
	path      *route.ChangePath

	name      []byte   // of the present field, with the names around it
	names     [][]byte // of the last result, sorted
	nameBytes []byte

	gauge      *gauge
	limit      int  // for the length of the result
	isOld      bool // the record has only old values, which no output stores
	isMerged   bool // an output keeps the values of the fields that the record, or a later update of it, lacks
	containers scalar.Converter
}

var errTooLarge = fmt.Errorf("the new names need more than %d MiB (drop or rename large objects first)", maxRecordGrowth>>20)

func (f *flattener) apply(dst []byte, r *record) (_ []byte, err error) {
	members, isObject := jsontext.NewMembers(r.payload)
	if !isObject {
		return dst, jsonfield.NotAnObject(r.payload)
	}

	start, op := len(dst), changes.OpOf(f.path, r.batch, r.index)
	f.gauge, f.limit = &r.gauge, start+len(r.payload)+maxRecordGrowth
	f.isMerged = (op == message.OpInsert || op == message.OpUpdate) && r.plan.source.Rest == nil

	if f.isOld = r.isLenient && r.batch.Row(r.index).Op == message.OpRead; !f.isOld {
		f.names, f.nameBytes = f.names[:0], f.nameBytes[:0]
		if r.gauge.from == never { // the result was measured, and dst has room for it
			f.nameBytes = slices.Grow(f.nameBytes, cap(dst)-start)
		}
	}

	for err == nil && members.Next() {
		f.name = jsontext.AppendUnescaped(f.name[:0], members.Name)
		if at, ok := r.plan.sourceIndex[string(f.name)]; ok && slices.Contains(r.plan.source.Key, at) {
			dst, err = f.appendLeaf(dst, members.Value)
		} else {
			dst, err = f.appendField(dst, members.Value, r.columnIn(level{}, view(f.name)), 0)
		}
	}

	if err != nil || r.gauge.hasGaps {
		return dst, err
	}

	return jsontext.CloseObject(dst, start), f.checkNames()
}

// appendField appends the fields that the value of f.name becomes.
func (f *flattener) appendField(dst, value []byte, column *message.Column, depth int) (_ []byte, err error) {
	if depth == maxDepth {
		return dst, errTooDeep
	}

	end := len(f.name)
	if isStruct(column) && isNull(value) {
		for i := 0; err == nil && i < len(column.Nested.Fields); i++ {
			f.name = append(append(f.name[:end], f.separator...), column.Nested.Fields[i].Name...)
			dst, err = f.appendField(dst, null, &column.Nested.Fields[i], depth+1)
		}

		return dst, err
	}

	members, isNested := f.nestedFields(value, column)
	if !isNested {
		return f.appendLeaf(dst, value)
	}

	if f.isMerged && !isStruct(column) {
		return dst, jsonfield.Error(string(f.name), "has no fixed fields, so the output would keep those that an update removes (copy them with set, and drop it)")
	}

	for err == nil && members.Next() {
		f.name = jsontext.AppendUnescaped(append(f.name[:end], f.separator...), members.Name)
		dst, err = f.appendField(dst, members.Value, innerColumn(column, view(f.name[end+len(f.separator):])), depth+1)
	}

	return dst, err
}

// nestedFields returns false for a value that stays whole.
func (f *flattener) nestedFields(value []byte, column *message.Column) (jsontext.Members, bool) {
	if isAnyJSON(column) && isQuotedContainer(value, column) {
		value = f.containers.Container(value, column)
	}

	members, isObject := jsontext.NewMembers(value)
	first := members

	return members, isObject && (isStruct(column) || isAnyJSON(column) && first.Next() && !bytes.HasPrefix(first.Name, []byte("$")))
}

func (f *flattener) appendLeaf(dst, value []byte) ([]byte, error) {
	if len(dst)+f.gauge.leftOut > f.limit {
		return dst, errTooLarge
	}

	out := append(append(jsontext.AppendString(append(dst, ','), f.name), ':'), value...)
	if f.gauge.leavesOut(dst, out[len(dst):]) {
		return out[:len(dst)], nil
	}

	if !f.isOld {
		f.nameBytes = append(f.nameBytes, f.name...)
		f.names = append(f.names, f.nameBytes[len(f.nameBytes)-len(f.name):])
	}

	return out, nil
}

func (f *flattener) checkNames() error {
	slices.SortFunc(f.names, bytes.Compare)
	for i := 1; !f.isOld && i < len(f.names); i++ {
		if bytes.Equal(f.names[i-1], f.names[i]) {
			return jsonfield.Error(string(f.names[i]), "would occur twice (rename one of them first, or choose another separator)")
		}
	}

	return nil
}

func isStruct(c *message.Column) bool {
	return c != nil && c.Nested != nil && c.Nested.Kind == message.NestedStruct && len(c.Nested.Fields) > 0
}

// isAnyJSON reports whether a column may hold objects with any names.
func isAnyJSON(c *message.Column) bool {
	return c == nil || c.Nested == nil && (c.Type == message.TypeJSON || c.Type == message.TypeUnknown)
}

func (f *flattener) describe(l *layout) {
	nested := l.columns
	l.columns = nil

	for _, c := range nested {
		if slices.Contains(l.source.Key, c.from) {
			l.columns = append(l.columns, c)
		} else {
			f.addColumns(l, c)
		}
	}

	l.dropRepeatedNames()
}

// addColumns adds the columns that one becomes. A column of any JSON stays for the values that aren't objects.
func (f *flattener) addColumns(l *layout, c column) {
	if isStruct(&c.Column) {
		for _, field := range c.Nested.Fields {
			field.Name, field.Nullable = c.Name+f.separator+field.Name, true
			f.addColumns(l, column{Column: field, from: c.from, change: altered, needsField: noRule})
		}

		return
	}

	if isAnyJSON(&c.Column) {
		l.reads, c.Nullable = append(l.reads, c.from), true
	}

	l.columns = append(l.columns, c)
}

// nameAfter answers for the last record.
func (f *flattener) nameAfter(name string) (string, bool) {
	_, stays := slices.BinarySearchFunc(f.names, name, func(listed []byte, name string) int { return strings.Compare(view(listed), name) })
	return name, stays
}
