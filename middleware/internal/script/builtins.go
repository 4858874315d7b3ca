package script

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"
)

// function is a built-in function or a method. A method gets its value as the first argument.
type function func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error)

type builtin struct {
	name string
	call function
}

func (b *builtin) Name() string        { return b.name }
func (b *builtin) String() string      { return "<function " + b.name + ">" }
func (*builtin) Type() string          { return "function" }
func (*builtin) Truth() starlark.Bool  { return true }
func (*builtin) Hash() (uint32, error) { return 0, errors.ErrUnsupported }
func (*builtin) Freeze()               {}

// CallInternal implements starlark.Callable.
func (b *builtin) CallInternal(thread *starlark.Thread, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	result, err := b.call(meterOf(thread), args, kwargs)
	if err != nil && b.name[0] != '$' && b.name != "fail" {
		return nil, inFunction(b.name, err)
	}

	return result, err
}

// inFunction names the function in its error, unless the library has, or the error is from a function that it has called.
func inFunction(name string, err error) error {
	if inner, ok := errors.AsType[*starlark.EvalError](err); ok {
		return inner
	}

	if strings.HasPrefix(err.Error(), name+":") {
		return err
	}

	return fmt.Errorf("%s: %w", name, err)
}

// globals has the functions that scripts call by name.
var globals = starlark.StringDict{}

// Those of Starlark replace the functions of expressions that have the same name. So do sum, number and
// json, which would lose digits or spellings.
func init() {
	functions := libraryFunctions()
	for name, f := range map[string]function{
		"all": quantifier(false), "any": quantifier(true), "dict": newDict, "fail": fail, "int": toInteger, "list": newList,
		"max": extreme(1), "min": extreme(-1), "set": newSet, "sorted": sorted, "sum": sum,
		"float": ofOne(toNumber), "number": ofOne(toNumber), "json": ofOne(fromJSON), "toJSON": ofOne(toJSON),
		"repr": ofOne((*meter).repr), "str": ofOne((*meter).str),
		"enumerate": ofItems("enumerate"), "reversed": ofItems("reversed"), "tuple": ofItems("tuple"), "zip": ofItems("zip"),
	} {
		functions[name] = f
	}

	for name, f := range functions {
		globals[name] = &builtin{name: name, call: f}
	}

	for _, name := range []string{"bool", "chr", "len", "ord", "range", "type"} { // these allocate next to nothing
		globals[name] = &builtin{name: name, call: ofUniverse(name)}
	}
}

func checkArguments(args starlark.Tuple, kwargs []starlark.Tuple, least, most int) error {
	switch {
	case len(kwargs) > 0:
		return errors.New("takes no named arguments")
	case len(args) < least:
		return errors.New("needs more arguments")
	case len(args) > most:
		return errors.New("has too many arguments")
	}

	return nil
}

func ofOne(f func(*meter, starlark.Value) (starlark.Value, error)) function {
	return func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
		if err := checkArguments(args, kwargs, 1, 1); err != nil {
			return nil, err
		}

		return f(m, args[0])
	}
}

func ofOperator(op syntax.Token, f func(*meter, syntax.Token, starlark.Value, starlark.Value) (starlark.Value, error)) function {
	return func(m *meter, args starlark.Tuple, _ []starlark.Tuple) (starlark.Value, error) {
		return f(m, op, args[0], args[1])
	}
}

func ofUniverse(name string) function {
	f := starlark.Universe[name].(*starlark.Builtin)
	return func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
		return f.CallInternal(&m.thread, args, kwargs)
	}
}

// ofItems returns a function of the library whose result is about as large as the lists that it takes.
func ofItems(name string) function {
	f := ofUniverse(name)
	return func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
		for i, argument := range args {
			if _, isInteger := argument.(starlark.Int); !isInteger {
				items, err := m.items(argument)
				if err != nil {
					return nil, err
				}

				args[i] = starlark.Tuple(items)
			}
		}

		return f(m, args, kwargs)
	}
}

func newList(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	if err := checkArguments(args, kwargs, 0, 1); err != nil || len(args) == 0 {
		return starlark.NewList(nil), err
	}

	items, err := m.items(args[0])

	return starlark.NewList(items), err
}

func newSet(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	s := m.newSet()
	if err := checkArguments(args, kwargs, 0, 1); err != nil || len(args) == 0 {
		return s, cmp.Or(err, m.allocate(1, fieldBytes))
	}

	return s, m.addAll(s, args[0])
}

func newDict(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	d := &dict{meter: m}
	if _, err := updateDict(m, append(starlark.Tuple{d}, args...), kwargs); err != nil {
		return nil, err
	}

	return d, m.allocate(1, fieldBytes)
}

func fail(m *meter, args starlark.Tuple, _ []starlark.Tuple) (starlark.Value, error) {
	var words []string
	for _, argument := range args {
		text, err := m.str(argument)
		if err != nil {
			return nil, err
		}

		words = append(words, shorten(string(text.(starlark.String)), 1000))
	}

	return nil, errors.New(cmp.Or(shorten(strings.Join(words, " "), 1000), "failed"))
}

var numericText = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?$`)

func isNumeric(text string) bool {
	return len(text) <= 2*maxDigits && numericText.MatchString(strings.TrimSpace(text))
}

func toNumber(m *meter, v starlark.Value) (starlark.Value, error) {
	switch v := v.(type) {
	case starlark.Int:
		return v, nil
	case *number:
		if v.isQuoted {
			return numberOf(v.text), nil
		}

		return v, nil
	case starlark.Bool:
		return starlark.MakeInt(strings.Count(v.String(), "True")), nil
	case starlark.String:
		if err := m.checkCell(v); err != nil {
			return nil, err
		}

		if !isNumeric(string(v)) {
			return nil, fmt.Errorf("%q is not a number (test it with isNumeric() first)", shorten(string(v), 40))
		}

		value, err := parseDecimal(strings.TrimSpace(string(v)))
		if err != nil {
			return nil, err
		}

		return m.holdDecimal(value)
	}

	return nil, wrongType("a number or a text", v)
}

func toInteger(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	var x, base starlark.Value
	if err := starlark.UnpackArgs("int", args, kwargs, "x", &x, "base?", &base); err != nil {
		return nil, err
	}

	if n, ok := x.(*number); ok && base == nil {
		value, err := n.decimal()
		if err != nil {
			return nil, err
		}

		return m.holdDecimal(value.Truncate(0))
	}

	if starlark.Len(x) > maxBits {
		return nil, errNumberRange
	}

	result, err := ofUniverse("int")(m, args, kwargs)
	if err != nil {
		return nil, err
	}

	return m.hold(result)
}

func fromJSON(m *meter, v starlark.Value) (starlark.Value, error) {
	text, ok := v.(starlark.String)
	if !ok {
		return nil, wrongType("a text", v)
	}

	if err := m.checkCell(v); err != nil {
		return nil, err
	}

	value, err := m.parse(string(text))
	if errors.Is(err, errNotJSON) {
		err = fmt.Errorf("the text %w", err)
	}

	return value, err
}

func toJSON(m *meter, v starlark.Value) (starlark.Value, error) {
	text, err := m.encode(v, "")
	return starlark.String(text), err
}

func sum(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (total starlark.Value, err error) {
	if err := checkArguments(args, kwargs, 1, 2); err != nil {
		return nil, err
	}

	items, err := m.items(args[0])
	total = starlark.MakeInt(0)
	if len(args) == 2 {
		total = args[1]
	}

	for i := 0; i < len(items) && err == nil; i++ {
		total, err = m.operate(syntax.PLUS, total, items[i])
	}

	return total, err
}

// apply returns the result of f for each item, or the items if f is None.
func (m *meter) apply(f starlark.Value, items []starlark.Value) (results []starlark.Value, err error) {
	if f == nil || f == starlark.None {
		return items, nil
	}

	if err := cmp.Or(m.allocate(len(items), itemBytes), m.work(len(items))); err != nil {
		return nil, err
	}

	results = make([]starlark.Value, len(items))
	for i := 0; i < len(items) && err == nil; i++ {
		results[i], err = starlark.Call(&m.thread, f, starlark.Tuple{items[i]}, nil)
	}

	return results, err
}

// keyedItems returns the items of a list, and what the function key makes of each.
func (m *meter) keyedItems(list, key starlark.Value) (items, keys []starlark.Value, err error) {
	if items, err = m.items(list); err == nil {
		keys, err = m.apply(key, items)
	}

	return items, keys, err
}

// quantifier returns any if wanted is true, and otherwise all. As in expressions, they may get a condition.
func quantifier(wanted starlark.Bool) function {
	return func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
		if err := checkArguments(args, kwargs, 1, 2); err != nil {
			return nil, err
		}

		_, results, err := m.keyedItems(args[0], append(args, starlark.None)[1])
		if err != nil {
			return nil, err
		}

		return starlark.Bool(slices.ContainsFunc(results, func(v starlark.Value) bool { return v.Truth() == wanted }) == bool(wanted)), nil
	}
}

// extreme returns max if sign is 1, and min if it is -1.
func extreme(sign int) function {
	return func(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
		var list, key, fallback starlark.Value = args, nil, nil
		if err := starlark.UnpackArgs("", nil, kwargs, "key?", &key, "default?", &fallback); err != nil {
			return nil, errors.New("takes the named arguments key and default")
		}

		if len(args) == 1 {
			list = args[0]
		}

		items, keys, err := m.keyedItems(list, key)
		switch {
		case err != nil:
			return nil, err
		case len(items) == 0 && fallback != nil:
			return fallback, nil
		case len(items) == 0:
			return nil, errors.New("the list is empty (add default=…)")
		}

		best := 0
		for i := 1; i < len(keys); i++ {
			order, err := m.compare(keys[i], keys[best], 0)
			if err != nil {
				return nil, err
			}

			if order*sign > 0 {
				best = i
			}
		}

		return items[best], nil
	}
}

func sorted(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	var list, key starlark.Value
	var isReversed bool
	if err := starlark.UnpackArgs("sorted", args, kwargs, "iterable", &list, "key?", &key, "reverse?", &isReversed); err != nil {
		return nil, err
	}

	items, keys, err := m.keyedItems(list, key)
	if err != nil {
		return nil, err
	}

	places := make([]int, len(items))
	for i := range places {
		places[i] = i
	}

	slices.SortFunc(places, func(i, j int) (order int) {
		if err == nil {
			order, err = m.compare(keys[i], keys[j], 0)
			err = cmp.Or(err, m.work(1))
		}

		if isReversed {
			order = -order
		}

		return cmp.Or(order, i-j)
	})

	result := make([]starlark.Value, len(items))
	for i, place := range places {
		result[i] = items[place]
	}

	return starlark.NewList(result), err
}
