package expr

import (
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/shopspring/decimal"
)

// Scripts call the functions of expressions through this file. They pass nil, bool, string,
// decimal.Decimal, []any, *Object and Date. A result may also be an int or a json.Number.

// Object is a JSON object, as an argument or a result.
type Object = objectValue

// Date is the result of d().
type Date = moment

// Call runs a function. A method takes its date as the first argument.
type Call func(args []any) (any, error)

// Library has the definitions that use neither the clock nor chance, by name.
type Library struct {
	Functions, Methods map[string]Call
	// Predicates are the functions whose second argument is evaluated for each item.
	Predicates []string
}

// PureLibrary returns the functions and methods whose result depends only on their arguments.
func PureLibrary() Library {
	library := Library{Functions: map[string]Call{}, Methods: map[string]Call{}}
	for _, section := range sections {
		for _, d := range section.definitions {
			if alwaysVaries(d.name) {
				continue
			}

			switch body := d.body.(type) {
			case function:
				library.Functions[d.name] = pureFunction(d, body)
			case dateMethod:
				library.Methods[d.name] = func(a []any) (any, error) { return callMethod(append([]any{a[0], d.name}, a[1:]...)) }
			case predicate:
				library.Predicates = append(library.Predicates, d.name)
			}
		}
	}

	return library
}

var errNoClock = errors.New("needs a date, since a script has no clock (use msg.time or a field)")

func pureFunction(d definition, f function) Call {
	call, readsNow := variadic(d.name, f), takesDate(d.name)

	return func(a []any) (any, error) {
		switch {
		case len(a) < f.least || len(a) > f.most:
			return nil, fmt.Errorf("takes these arguments: %s", d.parameters)
		case d.name == "d" && len(a) == 0, readsNow && a[0] == "now":
			return nil, errNoClock
		case d.name == "d" && len(a) == 1: // the name of a zone would mean the time there
			return momentOf(a[0], time.UTC), nil
		case (d.name == "round" || d.name == "trunc") && len(a) == 2:
			if places, ok := a[1].(decimal.Decimal); ok && places.GreaterThan(decimal.NewFromInt(maxPlaces)) {
				return nil, fmt.Errorf("needs at most %d places", maxPlaces)
			}
		}

		return call(a...)
	}
}

// NewObject returns an object with names and values in turn.
func NewObject(fields []any) (any, error) { return buildObject(fields) }

// Fields returns the fields of an object in their order.
func Fields(o *Object) iter.Seq2[string, any] {
	return func(yield func(string, any) bool) {
		for _, name := range o.names {
			if !yield(name, o.values[name]) {
				return
			}
		}
	}
}

// CheckDate returns an error for a date that couldn't be read. isAbsent means that it was made of null.
func CheckDate(d Date) (isAbsent bool, err error) {
	if isInvalidDate(d, 0) {
		return false, errInvalidDate
	}

	return d.isAbsent, nil
}
