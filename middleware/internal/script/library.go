package script

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/shopspring/decimal"
	"go.starlark.net/starlark"

	"github.com/mqbridge/mqb/internal/expr"
)

// date is the result of d(). In a payload it becomes a text.
type date struct{ value expr.Date }

func (d date) Type() string          { return "date" }
func (d date) Hash() (uint32, error) { return 0, errors.ErrUnsupported }
func (d date) Freeze()               {}

// String keeps the fraction of a second, except that of endOf, which a database would round up to the next unit.
func (d date) String() string {
	if d.value.Nanosecond() == int(time.Second-1) {
		return d.value.String()
	}

	return d.value.Format(time.RFC3339Nano)
}

func (d date) Truth() starlark.Bool {
	isAbsent, err := expr.CheckDate(d.value)
	return starlark.Bool(!isAbsent && err == nil)
}

// plain returns a text, or None if the date was made of None.
func (d date) plain() (starlark.Value, error) {
	if isAbsent, err := expr.CheckDate(d.value); isAbsent || err != nil {
		return starlark.None, err
	}

	return starlark.String(d.String()), nil
}

func (d date) compare(other date) (int, error) {
	_, err := expr.CheckDate(d.value)
	_, otherErr := expr.CheckDate(other.value)

	return d.value.Compare(other.value.Time), cmp.Or(err, otherErr)
}

// libraryFunctions returns the functions of expressions.
func libraryFunctions() map[string]function {
	library, functions := expr.PureLibrary(), map[string]function{}
	for name, call := range library.Functions {
		functions[name] = ofLibrary(name, call)
	}

	for _, name := range library.Predicates {
		functions[name] = predicate(name)
	}

	return functions
}

func dateMethods() map[string]function {
	functions := map[string]function{}
	for name, call := range expr.PureLibrary().Methods {
		functions[name] = ofLibrary(name, call)
	}

	return functions
}

func ofLibrary(name string, call expr.Call) function {
	readsNumericText := slices.Contains([]string{"abs", "ceil", "floor", "round", "trunc"}, name)

	return func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
		if err := cmp.Or(checkArguments(args, kwargs, 0, len(args)), m.admit(name, args)); err != nil {
			return nil, err
		}

		if readsNumericText && len(args) > 0 {
			if err := m.checkCell(args[0]); err != nil {
				return nil, err
			}
		}

		arguments, err := toExpression(args)
		if err != nil {
			return nil, err
		}

		result, err := call(arguments.([]any))
		if err != nil {
			return nil, err
		}

		return m.fromExpression(result)
	}
}

// admit counts the work of a function of expressions, and checks that its result will fit. Most need a
// few times the size of their arguments. The cases are those that multiply two sizes.
func (m *meter) admit(name string, args starlark.Tuple) error {
	size, err := m.measure(args, 0)
	if err = cmp.Or(err, m.work(size/bytesPerStep), m.reserve(size, 3)); err != nil || len(args) < 2 {
		return err
	}

	text, _ := starlark.AsString(args[0])
	second := max(0, starlark.Len(args[1]))

	switch name {
	case "replace", "split":
		return m.reserve(estimateText(name, text, args[1:]))
	case "join":
		return m.reserve(max(0, starlark.Len(args[0])), second)
	case "format":
		return m.reserve(second, itemBytes)
	case "fuzzyMatch", "matches", "extract":
		return m.work(size * second / bytesPerStep)
	}

	return nil
}

// toExpression takes a value that has been measured.
func toExpression(v starlark.Value) (any, error) {
	switch v := v.(type) {
	case starlark.NoneType:
		return nil, nil
	case starlark.Bool:
		return bool(v), nil
	case starlark.String:
		return string(v), nil
	case starlark.Int, *number:
		return decimalOf(v)
	case date:
		return v.value, nil
	case *starlark.List, starlark.Tuple, *set:
		list := make([]any, 0, starlark.Len(v))
		for item := range starlark.Elements(v.(starlark.Iterable)) {
			converted, err := toExpression(item)
			if err != nil {
				return nil, err
			}

			list = append(list, converted)
		}

		return list, nil
	case *dict:
		fields, err := toExpression(slices.Concat(v.Items()...))
		if err != nil {
			return nil, err
		}

		return expr.NewObject(fields.([]any))
	}

	return nil, wrongType("a value of JSON or a date", v)
}

func (m *meter) fromExpression(v any) (starlark.Value, error) {
	switch v := v.(type) {
	case bool:
		return starlark.Bool(v), nil
	case string:
		return m.hold(starlark.String(v))
	case int:
		return starlark.MakeInt(v), nil
	case json.Number:
		return numberOf(string(v)), nil
	case decimal.Decimal:
		return m.holdDecimal(v)
	case expr.Date:
		return date{v}, nil
	case []any:
		items := make([]starlark.Value, len(v))
		err := m.allocate(len(v)+1, itemBytes)
		for i := 0; i < len(v) && err == nil; i++ {
			items[i], err = m.fromExpression(v[i])
		}

		return starlark.NewList(items), err
	case *expr.Object:
		object := &dict{meter: m}
		for name, field := range expr.Fields(v) {
			value, err := m.fromExpression(field)
			if err = cmp.Or(err, object.SetKey(starlark.String(name), value)); err != nil {
				return nil, err
			}
		}

		return object, m.allocate(1, fieldBytes)
	}

	return starlark.None, nil
}

// predicate returns a function such as filter(list, lambda item: …).
func predicate(name string) function {
	return func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
		if checkArguments(args, kwargs, 2, 2) != nil || args[1].Type() != "function" {
			return nil, errors.New("takes a list and then a function, such as lambda item: item > 1")
		}

		items, results, err := m.keyedItems(args[0], args[1])
		if err != nil {
			return nil, err
		}

		var chosen []starlark.Value
		for i, result := range results {
			_, isList := result.(*starlark.List)
			switch {
			case name == "flatMap" && isList:
				inner, err := m.items(result)
				if err != nil {
					return nil, err
				}

				chosen = append(chosen, inner...)
			case name == "flatMap" || name == "map":
				chosen = append(chosen, result)
			case bool(result.Truth()):
				chosen = append(chosen, items[i])
			}
		}

		switch name {
		case "count":
			return starlark.MakeInt(len(chosen)), nil
		case "none":
			return starlark.Bool(len(chosen) == 0), nil
		case "one":
			return starlark.Bool(len(chosen) == 1), nil
		case "some":
			return starlark.Bool(len(chosen) > 0), nil
		}

		return starlark.NewList(chosen), nil
	}
}
