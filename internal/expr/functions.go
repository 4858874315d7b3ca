package expr

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/shopspring/decimal"
	"golang.org/x/text/cases"
	"golang.org/x/text/language"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// function is a function or an operator of expressions. It returns an error for
// arguments of the wrong type.
type function struct {
	least, most int // arguments
	call        func(args []any) (any, error)
}

var textFunctions = map[string]func(string) string{
	"lower": caseFunction(strings.ToLower, cases.Lower), "trim": strings.TrimSpace, "upper": caseFunction(strings.ToUpper, cases.Upper),
}

// caseFunction converts letters beyond ASCII by the full rules of Unicode: the capitals of
// straße are STRASSE.
func caseFunction(ascii func(string) string, full func(language.Tag, ...cases.Option) cases.Caser) func(string) string {
	return func(s string) string {
		if strings.IndexFunc(s, func(r rune) bool { return r >= utf8.RuneSelf }) < 0 {
			return ascii(s)
		}

		return full(language.Und).String(s)
	}
}

// wrongArgument reports an argument of the wrong type.
func wrongArgument(wanted string, got any) error {
	err := fmt.Errorf("needs %s, not %s", wanted, valueKind(got))
	if _, isText := got.(string); isText && strings.Contains(wanted, "number") {
		return fmt.Errorf("%w: convert it with number()", err)
	}

	return err
}

// textArgument returns a string, or the text of a valid date.
func textArgument(v any) (text string, ok bool) {
	if m, isDate := v.(moment); isDate {
		return m.String(), m.valid
	}

	text, ok = v.(string)
	return text, ok
}

func numberArgument(v any) (decimal.Decimal, error) {
	d, ok, err := toDecimal(v)
	if !ok {
		err = wrongArgument("a number", v)
	}

	return d, err
}

// numericArgument is numberArgument for arithmetic, where a text such as "10.50" counts as its
// number. All fields of CSV are texts.
func numericArgument(v any) (decimal.Decimal, error) {
	if isNumericText(v) {
		return parseDecimal(numberOf(v.(string)).text)
	}

	return numberArgument(v)
}

func isNumericText(v any) bool {
	text, ok := v.(string)
	return ok && numberOf(text).kind == isNumber
}

func listArgument(v any) ([]any, error) {
	list, ok := v.([]any)
	if !ok {
		return nil, wrongArgument("a list", v)
	}

	return list, nil
}

func ofText(name string) function {
	f := textFunctions[name]
	return function{1, 1, func(a []any) (any, error) {
		s, ok := textArgument(a[0])
		if !ok {
			return nil, wrongArgument("a text", a[0])
		}

		return f(s), nil
	}}
}

func ofTexts(f func(s, t string) any) function {
	return function{2, 2, func(a []any) (any, error) {
		s, t, err := twoTexts(a)
		if err != nil {
			return nil, err
		}

		return f(s, t), nil
	}}
}

func twoTexts(a []any) (s, t string, err error) {
	for i, to := range []*string{&s, &t} {
		text, ok := textArgument(a[i])
		if !ok {
			return "", "", wrongArgument("two texts", a[i])
		}

		*to = text
	}

	return s, t, nil
}

func ofNumber(f func(decimal.Decimal) decimal.Decimal) function {
	return function{1, 1, func(a []any) (any, error) {
		d, err := numericArgument(a[0])
		return f(d), err
	}}
}

// roundingFunction takes the number of places as a second argument.
func roundingFunction(f func(decimal.Decimal, int32) decimal.Decimal) func([]any) (any, error) {
	return func(a []any) (any, error) {
		d, err := numericArgument(a[0])
		if err != nil {
			return nil, err
		}

		places := decimal.Zero
		if len(a) > 1 {
			if places, err = numberArgument(a[1]); err != nil {
				return nil, err
			}
		}

		if places.Sign() < 0 {
			return nil, errors.New("needs a number of places that is not negative")
		}

		return f(d, int32(decimal.Min(places, decimal.NewFromInt(maxPlaces)).IntPart())), nil
	}
}

func roundNumber(d decimal.Decimal, places int32) decimal.Decimal {
	return d.Round(min(places, max(0, -d.Exponent())))
}

// truncateNumber also fills missing places with zeros, as in mq-bridge.
func truncateNumber(d decimal.Decimal, places int32) decimal.Decimal {
	return d.Truncate(places).Round(places)
}

func toNumber(a []any) (any, error) {
	switch v := a[0].(type) {
	case bool:
		if v {
			return 1, nil
		}

		return 0, nil
	case string:
		n := numberOf(v)
		if n.kind != isNumber {
			return nil, errors.New("needs a text that is a number")
		}

		return parseDecimal(n.text)
	case moment:
		return nil, wrongArgument("a number or a text", v)
	}

	_, err := numberArgument(a[0])
	return a[0], err
}

func holdsNumber(a []any) (any, error) {
	if s, ok := a[0].(string); ok {
		return numberOf(s).kind == isNumber, nil
	}

	_, ok, _ := toDecimal(a[0])
	return ok, nil
}

// toBool follows mq-bridge: "true", the empty string and all numbers except 0 are true.
func toBool(a []any) (any, error) {
	switch v := a[0].(type) {
	case nil:
		return false, nil
	case bool:
		return v, nil
	case string:
		return strings.TrimSpace(v) == "true" || v == "", nil
	}

	d, isNumber, err := toDecimal(a[0])
	return !isNumber || !d.IsZero(), err
}

func typeName(a []any) (any, error) {
	switch a[0].(type) {
	case nil:
		return "null", nil
	case bool:
		return "bool", nil
	case string:
		return "string", nil
	case []any:
		return "array", nil
	case *objectValue:
		return "object", nil
	case interval:
		return "interval", nil
	case moment:
		return "date", nil
	}

	return "number", nil
}

// lengthOf counts the bytes of a string, like mq-bridge.
func lengthOf(a []any) (any, error) {
	if list, ok := a[0].([]any); ok {
		return len(list), nil
	}

	if text, ok := textArgument(a[0]); ok {
		return len(text), nil
	}

	return nil, wrongArgument("a text or a list", a[0])
}

func contains(a []any) (any, error) {
	switch v := a[0].(type) {
	case string, moment:
		s, part, err := twoTexts(a)
		return strings.Contains(s, part), err
	case []any:
		return slices.ContainsFunc(v, func(item any) bool { return equalValues(item, a[1]) }), nil
	}

	return nil, wrongArgument("a text or a list", a[0])
}

// A cache of compiled patterns. Its size is bounded, because a pattern may also come from a field.
var patterns struct {
	sync.RWMutex
	byText map[string]*regexp.Regexp
}

const maxPatterns = 100

func compilePattern(text string) (*regexp.Regexp, error) {
	patterns.RLock()
	re := patterns.byText[text]
	patterns.RUnlock()
	if re != nil {
		return re, nil
	}

	text = strings.Clone(text) // it may be a view of a batch
	re, err := CompilePattern(text)
	if err != nil {
		return nil, errors.New("needs a valid pattern: " + strings.TrimPrefix(err.Error(), "error parsing regexp: "))
	}

	patterns.Lock()
	defer patterns.Unlock()
	if patterns.byText == nil || len(patterns.byText) >= maxPatterns {
		patterns.byText = map[string]*regexp.Regexp{}
	}

	patterns.byText[text] = re
	return re, nil
}

func matchesPattern(a []any) (any, error) {
	s, text, err := twoTexts(a)
	if err != nil {
		return nil, err
	}

	re, err := compilePattern(text)
	return err == nil && re.MatchString(s), err
}

// extractMatch returns the match and its groups.
func extractMatch(a []any) (any, error) {
	s, text, err := twoTexts(a)
	if err != nil {
		return nil, err
	}

	re, err := compilePattern(text)
	if err != nil {
		return nil, err
	}

	groups := []any{}
	at := re.FindStringSubmatchIndex(s)
	for i := 0; i < len(at); i += 2 {
		if at[i] >= 0 {
			groups = append(groups, s[at[i]:at[i+1]])
		}
	}

	return groups, nil
}

// splitText splits between all characters if there is no separator, with an empty
// string at both ends.
func splitText(s, separator string) []any {
	list := []any{}
	for part := range strings.SplitSeq(s, separator) {
		list = append(list, part)
	}

	if separator == "" {
		list = append(append([]any{""}, list...), "")
	}

	return list
}

func replaceText(a []any) (any, error) {
	for _, v := range a {
		if _, ok := v.(string); !ok {
			return nil, wrongArgument("three texts", v)
		}
	}

	return strings.ReplaceAll(a[0].(string), a[1].(string), a[2].(string)), nil
}

func concatTexts(a []any) (any, error) {
	var s strings.Builder
	for _, v := range a {
		text, err := textOf(v)
		if err != nil {
			return nil, err
		}

		s.WriteString(text)
	}

	return s.String(), nil
}

// parseJSON parses a string with JSON. It checks the text without recursion first,
// because a record may contain millions of opening brackets.
func parseJSON(a []any) (any, error) {
	s, ok := a[0].(string)
	if !ok {
		return nil, wrongArgument("a text", a[0])
	}

	if !jsontext.Valid(bytesOf(s)) {
		return nil, errors.New("needs a text with valid JSON")
	}

	value, _ := decodeValue(bytesOf(s), 0)
	return value, nil
}

func keysOfObject(a []any) (any, error) {
	list := []any{}
	switch v := a[0].(type) {
	case *objectValue:
		for _, name := range v.names {
			list = append(list, name)
		}

		return list, nil
	case []any:
		for i := range v {
			list = append(list, i)
		}

		return list, nil
	}

	return nil, wrongArgument("an object or a list", a[0])
}

func valuesOfObject(a []any) (any, error) {
	m, ok := a[0].(*objectValue)
	if !ok {
		return nil, wrongArgument("an object", a[0])
	}

	list := []any{}
	for _, name := range m.names {
		list = append(list, m.values[name])
	}

	return list, nil
}

func flattenList(a []any) (any, error) {
	list, err := listArgument(a[0])
	flat := []any{}
	for _, item := range list {
		if inner, ok := item.([]any); ok {
			flat = append(flat, inner...)
		} else {
			flat = append(flat, item)
		}
	}

	return flat, err
}

// mergeValues joins lists, or merges objects so that the last value of a field counts. It skips null.
func mergeValues(a []any) (any, error) {
	list, _ := a[0].([]any)
	list = slices.DeleteFunc(slices.Clone(list), func(item any) bool { return item == nil })
	if hasOnly[[]any](list) {
		return flattenList([]any{list})
	}

	return mergeObjects(a[0], (*objectValue).setFields)
}

// hasOnly reports whether a list has items, and all of them are of one type.
func hasOnly[T any](list []any) bool {
	for _, item := range list {
		if _, ok := item.(T); !ok {
			return false
		}
	}

	return len(list) > 0
}

// mergeObjects merges a list of objects into a new one. It skips null.
func mergeObjects(objects any, merge func(dst, src *objectValue)) (any, error) {
	list, err := listArgument(objects)
	merged := newObject()
	for _, item := range list {
		if object, ok := item.(*objectValue); ok {
			merge(merged, object)
		} else if item != nil {
			return nil, wrongArgument("a list of objects", item)
		}
	}

	return merged, err
}

// mergeDeep also merges the objects and joins the lists inside. It has copied those of dst before,
// so it changes them in place.
func mergeDeep(dst, src *objectValue) {
	for _, name := range src.names {
		switch value := src.values[name].(type) {
		case *objectValue:
			inner, ok := dst.values[name].(*objectValue)
			if !ok {
				inner = newObject()
			}

			mergeDeep(inner, value)
			dst.setField(name, inner)
		case []any:
			inner, _ := dst.values[name].([]any)
			dst.setField(name, append(inner, value...))
		default:
			dst.setField(name, value)
		}
	}
}

func numberList(v any) ([]decimal.Decimal, error) {
	list, err := listArgument(v)
	out := make([]decimal.Decimal, len(list))
	for i, item := range list {
		d, ok, err := toDecimal(item)
		switch {
		case err != nil:
			return nil, err
		case !ok:
			return nil, wrongArgument("a list of numbers", item)
		}

		out[i] = d
	}

	return out, err
}

func sumNumbers(a []any) (any, error) {
	list, err := numberList(a[0])
	if err != nil {
		return nil, err
	}

	total := decimal.Zero
	for _, d := range list {
		total = total.Add(d)
	}

	return boundDecimal(total)
}

// nonEmptyNumbers returns an error for an empty list.
func nonEmptyNumbers(v any) ([]decimal.Decimal, error) {
	list, err := numberList(v)
	if err == nil && len(list) == 0 {
		err = errors.New("needs a list that is not empty")
	}

	return list, err
}

func averageNumbers(a []any) (any, error) {
	list, err := nonEmptyNumbers(a[0])
	if err != nil {
		return nil, err
	}

	total, err := sumNumbers(a)
	if err != nil {
		return nil, err
	}

	return divideNumbers(total.(decimal.Decimal), decimal.NewFromInt(int64(len(list))))
}

// extremeValue returns the maximum of a list if sign is 1, and the minimum if it is
// -1.
func extremeValue(sign int) func([]any) (any, error) {
	return func(a []any) (any, error) {
		if dates, _ := a[0].([]any); hasOnly[moment](dates) {
			return slices.MaxFunc(dates, func(v, w any) int { return sign * v.(moment).Compare(w.(moment).Time) }), nil
		}

		list, err := nonEmptyNumbers(a[0])
		if err != nil {
			return nil, err
		}

		return slices.MaxFunc(list, func(v, w decimal.Decimal) int { return sign * v.Cmp(w) }), nil
	}
}

func medianNumber(a []any) (any, error) {
	list, err := nonEmptyNumbers(a[0])
	if err != nil {
		return nil, err
	}

	slices.SortFunc(list, decimal.Decimal.Cmp)
	middle := len(list) / 2
	if len(list)%2 == 1 {
		return list[middle], nil
	}

	return divideNumbers(list[middle-1].Add(list[middle]), decimal.NewFromInt(2))
}

// modeNumber returns the most frequent number, or the largest of several.
func modeNumber(a []any) (any, error) {
	list, err := nonEmptyNumbers(a[0])
	if err != nil {
		return nil, err
	}

	slices.SortFunc(list, decimal.Decimal.Cmp)
	best, most, run := list[0], 0, 0
	for i, d := range list {
		if run++; i > 0 && !d.Equal(list[i-1]) {
			run = 1
		}

		if run >= most {
			best, most = d, run
		}
	}

	return best, nil
}

func randomNumber(a []any) (any, error) {
	d, err := numberArgument(a[0])
	if err != nil || d.Sign() < 0 {
		return nil, errors.Join(err, errors.New("needs a number that is not negative"))
	}

	return rand.IntN(int(decimal.Min(d.Round(0), decimal.NewFromInt(math.MaxInt-1)).IntPart()) + 1), nil // #nosec G404 -- random() is for samples, not for secrets
}

const maxAlike = 10_000

// fuzzyMatch returns the similarity of two strings from 0 to 1, based on the edit
// distance. For a list, it returns the similarity of each item.
func fuzzyMatch(a []any) (any, error) {
	if list, ok := a[0].([]any); ok {
		out := make([]any, len(list))
		for i, item := range list {
			v, err := fuzzyMatch([]any{item, a[1]})
			if err != nil {
				return nil, err
			}

			out[i] = v
		}

		return out, nil
	}

	s, t, err := twoTexts(a)
	if err != nil {
		return nil, err
	}

	if len(s)+len(t) > maxAlike {
		return nil, fmt.Errorf("needs texts of at most %d characters", maxAlike)
	}

	longest := max(utf8.RuneCountInString(s), utf8.RuneCountInString(t))
	if longest == 0 {
		return 1, nil
	}

	// As in mq-bridge, the result has as many digits as fit into the 52 bits of a float.
	similarity := decimal.NewFromFloat(1 - float64(wording.EditDistance(s, t))/float64(longest)).Round(16)
	if similarity.Coefficient().BitLen() > 52 {
		similarity = similarity.Round(15)
	}

	return withoutZeros(similarity), nil
}
