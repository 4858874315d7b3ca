package expr

import (
	"fmt"
	"slices"
)

// An invalid date may be kept in a variable, a list or an object until isValid tests it. It is an error
// as soon as a function or an operator uses it, and in the result of a program.
//
// An absent date is exempt, because optional dates are common. It becomes null in a result.

var errInvalidDate = fmt.Errorf("%w (to allow other values, test d(…).isValid())", errNoDate)

// usedDepth returns how many levels of its arguments a function or an operator uses: 0 if it only
// passes them on, and 2 if it also uses the items of a list.
func usedDepth(name string) int {
	switch name {
	case "d", "method", "object", "assign", "value", "optional":
		return 0
	case "min", "max", "contains", "in", "fuzzyMatch", "join":
		return 2
	case "crc32":
		return maxNesting
	}

	return 1
}

// hasInvalidDate searches depth levels of a list.
func hasInvalidDate(values []any, depth int) bool {
	return depth > 0 && slices.ContainsFunc(values, func(v any) bool { return isInvalidDate(v, depth-1) })
}

// isInvalidDate reports whether v is an invalid date, or has one within depth levels. No function uses the
// fields of an object, so only a deeper search looks at them.
func isInvalidDate(v any, depth int) bool {
	switch v := v.(type) {
	case moment:
		return !v.valid && !v.isAbsent
	case []any:
		return hasInvalidDate(v, depth)
	case *objectValue:
		return depth > 1 && slices.ContainsFunc(v.names, func(name string) bool { return isInvalidDate(v.values[name], depth-1) })
	}

	return false
}

func isMoment(v any) bool {
	_, ok := v.(moment)
	return ok
}

// absentAsNull returns nil for an absent date, and otherwise v.
func absentAsNull(v any) any {
	if m, ok := v.(moment); ok && m.isAbsent {
		return nil
	}

	return v
}
