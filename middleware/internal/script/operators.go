package script

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"go.starlark.net/starlark"
	"go.starlark.net/syntax"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// operate applies a binary operator, except and and or.
func (m *meter) operate(op syntax.Token, x, y starlark.Value) (starlark.Value, error) {
	switch op {
	case syntax.EQL, syntax.NEQ:
		isEqual, err := m.equal(x, y, 0)
		return starlark.Bool(isEqual == (op == syntax.EQL)), err
	case syntax.LT, syntax.LE, syntax.GT, syntax.GE:
		order, err := m.compare(x, y, 0)
		return starlark.Bool(order < 0 && (op == syntax.LT || op == syntax.LE) || order > 0 && (op == syntax.GT || op == syntax.GE) ||
			order == 0 && (op == syntax.LE || op == syntax.GE)), err
	case syntax.IN, syntax.NOT_IN:
		isInside, err := m.contains(y, x)
		return starlark.Bool(isInside == (op == syntax.IN)), err
	}

	if isNumber(x) && isNumber(y) {
		return m.calculate(op, x, y)
	}

	if _, isCount := x.(starlark.Int); isCount && op == syntax.STAR {
		x, y = y, x
	}

	switch x := x.(type) {
	case starlark.String:
		if op == syntax.PERCENT {
			return m.interpolate(string(x), y)
		}

		if op == syntax.STAR && isNumeric(string(x)) { // as a field of CSV is
			return nil, wrongOperands(op, x, y)
		}

		return m.lengthen(op, x, y)
	case *starlark.List, starlark.Tuple:
		return m.lengthen(op, x, y)
	case *dict:
		if _, isDict := y.(*dict); isDict && op == syntax.PIPE {
			merged := &dict{meter: m}
			return merged, cmp.Or(merged.update(x), merged.update(y))
		}
	case *set:
		if other, isSet := y.(*set); isSet {
			return m.combineSets(op, x, other)
		}
	}

	return nil, wrongOperands(op, x, y)
}

// operateInPlace is operate for += and |=, which change a list, a dict or a set.
func (m *meter) operateInPlace(op syntax.Token, x, y starlark.Value) (starlark.Value, error) {
	switch x := x.(type) {
	case *starlark.List:
		if op == syntax.PLUS {
			return x, m.extend(x, y)
		}
	case *dict:
		if op == syntax.PIPE {
			return x, x.update(y)
		}
	case *set:
		if op == syntax.PIPE {
			return x, m.addAll(x, y)
		}
	}

	return m.operate(op, x, y)
}

func (m *meter) operateUnary(op syntax.Token, x starlark.Value) (starlark.Value, error) {
	if !isNumber(x) {
		return nil, fmt.Errorf("%s %w", op, wrongType("a number", x))
	}

	if op == syntax.TILDE {
		return m.calculate(syntax.CIRCUMFLEX, starlark.MakeInt(-1), x)
	}

	return m.calculate(op, starlark.MakeInt(0), x)
}

// lengthen joins or repeats texts, lists or tuples.
func (m *meter) lengthen(op syntax.Token, x, y starlark.Value) (starlark.Value, error) {
	size := itemBytes
	if _, isText := x.(starlark.String); isText {
		size = 1
	}

	var err error
	switch _, isCount := y.(starlark.Int); {
	case op == syntax.PLUS && x.Type() == y.Type():
		err = m.allocate(starlark.Len(x)+starlark.Len(y)+1, size)
	case op == syntax.STAR && isCount:
		count, _ := starlark.AsInt32(y) // the library refuses a larger one
		err = m.allocate(max(0, count), starlark.Len(x)*size)
	default:
		err = wrongOperands(op, x, y)
	}

	if err != nil {
		return nil, err
	}

	return starlark.Binary(op, x, y)
}

func wrongOperands(op syntax.Token, x, y starlark.Value) error {
	return withConversion(fmt.Errorf("can't calculate %s %s %s", x.Type(), op, y.Type()), x, y)
}

func withConversion(err error, x, y starlark.Value) error {
	switch {
	case x == starlark.None || y == starlark.None:
		return fmt.Errorf("%w (test for None first)", err)
	case x.Type() == "string" || y.Type() == "string":
		return fmt.Errorf("%w (convert with number(), str() or d())", err)
	}

	return err
}

var errFunctionCompared = errors.New(`can't compare a function (a type is a text, as in type(x) == "dict")`)

func (m *meter) equal(x, y starlark.Value, depth int) (bool, error) {
	if depth > jsontext.MaxDepth {
		return false, errTooDeep
	}

	_, isFunction := x.(starlark.Callable)
	_, isAlsoFunction := y.(starlark.Callable)
	switch {
	case isFunction && y != starlark.None || isAlsoFunction && x != starlark.None:
		return false, errFunctionCompared
	case isNumber(x) && isNumber(y):
		order, err := m.compare(x, y, depth)
		return order == 0, err
	case x.Type() == "date" && y.Type() == "string", x.Type() == "string" && y.Type() == "date": // expressions compare them
		return false, errors.New("can't compare a date with a text (convert it with d())")
	case x.Type() != y.Type():
		return false, nil
	}

	switch x := x.(type) {
	case starlark.String:
		return x == y, m.work(min(len(x), starlark.Len(y)) / bytesPerStep)
	case date:
		order, err := m.compare(x, y, depth)
		return order == 0, err
	case *starlark.List, starlark.Tuple:
		if starlark.Len(x) != starlark.Len(y) {
			return false, nil
		}

		at, err := m.firstDifference(x.(starlark.Indexable), y.(starlark.Indexable), depth)

		return at == starlark.Len(x), err
	case *dict:
		return m.equalDicts(x, y.(*dict), depth)
	case *set:
		return m.equalDicts(x.members, y.(*set).members, depth)
	}

	return starlark.Equal(x, y)
}

func (m *meter) firstDifference(x, y starlark.Indexable, depth int) (at int, err error) {
	for ; at < min(x.Len(), y.Len()); at++ {
		isEqual, err := m.equal(x.Index(at), y.Index(at), depth+1)
		if err = cmp.Or(err, m.work(1)); err != nil || !isEqual {
			return at, err
		}
	}

	return at, nil
}

func (m *meter) equalDicts(x, y *dict, depth int) (bool, error) {
	if x.Len() != y.Len() {
		return false, nil
	}

	isEqual := true
	err := x.each(func(key, value starlark.Value) error {
		if !isEqual {
			return nil
		}

		other, err := y.lookUp(key)
		if isEqual = other != nil; isEqual && err == nil {
			isEqual, err = m.equal(value, other, depth+1)
		}

		return cmp.Or(err, m.work(1))
	})

	return isEqual, err
}

func (m *meter) compare(x, y starlark.Value, depth int) (int, error) {
	if i, isInteger := x.(starlark.Int); isInteger {
		if _, isAlsoInteger := y.(starlark.Int); isAlsoInteger {
			return i.Cmp(y, 0)
		}
	}

	if isNumber(x) && isNumber(y) {
		a, b, err := decimalsOf(x, y)
		return a.Cmp(b), err
	}

	if x.Type() == y.Type() {
		switch x := x.(type) {
		case starlark.String:
			return cmp.Compare(x, y.(starlark.String)), m.work(min(len(x), starlark.Len(y)) / bytesPerStep)
		case starlark.Bool:
			return cmp.Compare(x.String(), y.String()), nil // False comes before True
		case date:
			return x.compare(y.(date))
		case *starlark.List, starlark.Tuple:
			a, b := x.(starlark.Indexable), y.(starlark.Indexable)
			at, err := m.firstDifference(a, b, depth)
			if err != nil || at == min(a.Len(), b.Len()) {
				return a.Len() - b.Len(), err
			}

			return m.compare(a.Index(at), b.Index(at), depth+1)
		}
	}

	return 0, withConversion(fmt.Errorf("can't compare %s with %s", x.Type(), y.Type()), x, y)
}

func (m *meter) contains(whole, part starlark.Value) (bool, error) {
	switch whole := whole.(type) {
	case starlark.String:
		if text, ok := part.(starlark.String); ok {
			return strings.Contains(string(whole), string(text)), m.work(len(whole) / bytesPerStep)
		}
	case *dict:
		at, _, err := whole.find(part)
		return at >= 0, err
	case *set:
		return m.contains(whole.members, part)
	case starlark.Indexable:
		at, err := m.indexOf(whole, part)
		return at >= 0, err
	}

	return false, withConversion(fmt.Errorf("can't search %s for %s", whole.Type(), part.Type()), whole, part)
}

// indexOf returns the place of the first equal item, or -1.
func (m *meter) indexOf(list starlark.Indexable, item starlark.Value) (int, error) {
	for i := range list.Len() {
		isEqual, err := m.equal(list.Index(i), item, 0)
		if err = cmp.Or(err, m.work(1)); err != nil || isEqual {
			return i, err
		}
	}

	return -1, nil
}
