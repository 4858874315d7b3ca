package mongodb

import (
	"regexp"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/message"
)

// guardFilter is the deleteguard.Guard of the output for the rows of one source table.
type guardFilter struct {
	source  *message.Table
	filter  bson.Raw // nil without tests
	isWhole bool
}

// guardFor returns the guard for the present row, which is of that table.
func (e *encoder) guardFor(source *message.Table) *guardFilter {
	if e.guard != nil && e.guard.source == source {
		return e.guard
	}

	var conditions bson.A
	e.guard = &guardFilter{source: source}
	e.guard.isWhole = e.changes.BindGuard(func(test deleteguard.Test) bool {
		condition := e.conditionOf(test, test.Source(e.guard.source))
		if condition != nil {
			conditions = append(conditions, condition)
		}

		return condition != nil
	})

	if conditions != nil {
		e.guard.filter, _ = bson.Marshal(bson.M{"$and": conditions}) // conditionOf has checked names and values
	}

	return e.guard
}

// conditionOf returns nil if a stored field may compare differently than in the filter. from may be nil.
func (e *encoder) conditionOf(test deleteguard.Test, from *message.Column) bson.M {
	field := test.Field
	if e.config.Format != formatRaw || field == "_id" || field == e.config.DeletedColumn || strings.ContainsAny(field, ".$") {
		return nil
	}

	var values bson.A
	if test.HasNull {
		values = append(values, nil)
	}

	for _, value := range test.Values {
		data, typ, err := e.fields.appendOwnSpelling(nil, []byte(field), []byte(value), 1)
		if err != nil || from != nil && !test.Survives(from, from) { // without a column, a value keeps its type
			return nil
		}

		switch stored := (bson.RawValue{Type: typ, Value: data}); {
		case typ == bson.TypeString && test.IsNegated: // a pattern ignores the collation
			values = append(values, bson.Regex{Pattern: `\A` + regexp.QuoteMeta(stored.StringValue()) + `\z`})
		case stored.IsNumber() && from == nil && !test.IsNegated: // a filter takes "1" and "1.0" for 1
			values = append(values, stored, bson.Regex{Pattern: `\A\s*` + strings.Replace(`\+?0*`+value, `\+?0*-`, "-0*", 1) + `(\.0*)?\s*\z`})
		default:
			values = append(values, stored)
		}
	}

	condition := bson.M{field: bson.M{"$in": values}}
	if test.IsNegated { // the server looks into arrays, and a filter doesn't
		condition = bson.M{"$or": bson.A{bson.M{field: bson.M{"$nin": values}}, bson.M{field: bson.M{"$type": "array"}}}}
	}

	if _, err := bson.Marshal(condition); err != nil {
		return nil
	}

	return condition
}

// guarded returns a filter with the guard of a row added. The result is valid until the next call.
func (a *applier) guarded(filter []byte, row int) bson.Raw {
	guard := a.docs.rows[row].guard
	if guard == nil {
		return filter
	}

	a.scratch = endDocument(append(append(a.scratch[:0], filter[:len(filter)-1]...), guard[4:len(guard)-1]...), 0)

	return a.scratch
}
