package expr

import (
	"strings"
	"time"

	"github.com/shopspring/decimal"
)

// definition is a function or a method that expressions may call. The parser and the reference both use
// these tables, and a test runs each example.
type definition struct {
	name, parameters string
	body             body
	returns          string
	// example gives the JSON text result for examplePayload.
	example, result string
}

// body is a function, a predicate or a dateMethod.
type body interface{ register(name string) }

// predicate is a function that evaluates its second argument for each item, with # as the item, or x
// after "items as x". The value is its name in expr-lang/expr.
type predicate string

// dateMethod is called as d(…).name(…).
type dateMethod func(m moment, a []any) (any, error)

// The definitions by name.
var (
	functions   = map[string]function{}
	predicates  = map[string]string{}
	dateMethods = map[string]dateMethod{}
)

func (f function) register(name string)   { functions[name] = f }
func (p predicate) register(name string)  { predicates[name] = string(p) }
func (m dateMethod) register(name string) { dateMethods[name] = m }

func init() {
	for _, section := range sections {
		for _, d := range section.definitions {
			d.body.register(d.name)
		}
	}
}

var textDefinitions = []definition{
	{"concat", "value, …", function{1, 100, concatTexts},
		"The values as one text", `concat("no. ", 7)`, `"no. 7"`},
	{"contains", "text or list, part", function{2, 2, contains},
		"Whether it has the part or the item", `contains("Ann Lee", "Lee")`, `true`},
	{"crc32", "value", function{1, 1, checksum},
		"A checksum of a text, or of another value's JSON, for example to take a sample", `crc32("abc") % 10`, `8`},
	{"endsWith", "text, end", ofTexts(func(s, part string) any { return strings.HasSuffix(s, part) }),
		"Whether it ends with the other text", `endsWith("a.csv", ".csv")`, `true`},
	{"extract", "text, pattern", function{2, 2, extractMatch},
		"The first match and its groups, or an empty list", `extract("id-42", "id-([0-9]+)")`, `["id-42","42"]`},
	{"fuzzyMatch", "text or list, text", function{2, 2, fuzzyMatch},
		"The similarity, from 0 to 1", `fuzzyMatch("Meier", "Meyer")`, `0.8`},
	{"join", "list, separator", function{2, 2, joinTexts},
		"The items as one text", `join(["a", 7], ",")`, `"a,7"`},
	{"left", "text, count", function{2, 2, leftOfText},
		"At most this many characters from the start; null stays", `left("cafés", 4)`, `"café"`},
	{"len", "text or list", function{1, 1, lengthOf},
		"The number of bytes or items", `len("café")`, `5`},
	{"lower", "text", ofText("lower"),
		"The text in lower case", `lower("DE")`, `"de"`},
	{"matches", "text, pattern", function{2, 2, matchesPattern},
		"Whether the regular expression matches a part", `matches("A-17", "^[A-Z]-")`, `true`},
	{"replace", "text, old, new", function{3, 3, replaceText},
		"The text with each old part replaced", `replace("a-b-c", "-", "/")`, `"a/b/c"`},
	{"split", "text, separator", ofTexts(func(s, separator string) any { return splitText(s, separator) }),
		"The parts between the separators", `split("a,b", ",")`, `["a","b"]`},
	{"startsWith", "text, start", ofTexts(func(s, part string) any { return strings.HasPrefix(s, part) }),
		"Whether it starts with the other text", `startsWith("DE89", "DE")`, `true`},
	{"trim", "text", ofText("trim"),
		"The text without white space at its ends", `trim(" Ann ")`, `"Ann"`},
	{"upper", "text", ofText("upper"),
		"The text in upper case", `upper("straße")`, `"STRASSE"`},
	{"urlQuery", "text", function{1, 1, parseURLQuery},
		"The parameters of a URL's query, with the first value of each name", `urlQuery("q=two+dogs&n=3")`, `{"n":"3","q":"two dogs"}`},
}

var numberDefinitions = []definition{
	{"abs", "number", ofNumber(decimal.Decimal.Abs),
		"The number without its sign", `abs(-3)`, `3`},
	{"avg", "list", function{1, 1, averageNumbers},
		"The average", `avg([1, 2, 6])`, `3`},
	{"ceil", "number", ofNumber(decimal.Decimal.Ceil),
		"The number rounded up", `ceil(2.1)`, `3`},
	{"floor", "number", ofNumber(decimal.Decimal.Floor),
		"The number rounded down", `floor(-2.1)`, `-3`},
	{"max", "list", function{1, 1, extremeValue(1)},
		"The largest number, or the latest date", `max([1, 6, 2])`, `6`},
	{"median", "list", function{1, 1, medianNumber},
		"The middle number", `median([1, 6, 2])`, `2`},
	{"min", "list", function{1, 1, extremeValue(-1)},
		"The smallest number, or the earliest date", `min([6, 1, 2])`, `1`},
	{"mode", "list", function{1, 1, modeNumber},
		"The most frequent number", `mode([2, 6, 2])`, `2`},
	{"rand", "limit", function{1, 1, randomNumber},
		"A random integer from 0 to the limit", `rand(9) in [0..9]`, `true`},
	{"round", "number, places?", function{1, 2, roundingFunction(roundNumber)},
		"The number rounded, halves away from zero", `round(2.345, 2)`, `2.35`},
	{"sum", "list", function{1, 1, sumNumbers},
		"The sum", `sum([0.1, 0.2])`, `0.3`},
	{"trunc", "number, places?", function{1, 2, roundingFunction(truncateNumber)},
		"The number without further places", `trunc(2.349, 2)`, `2.34`},
}

var typeDefinitions = []definition{
	{"bool", "value", function{1, 1, toBool},
		`False for false, null, 0, and any text but "true" and ""`, `bool("yes")`, `false`},
	{"isNumeric", "value", function{1, 1, holdsNumber},
		"Whether it is a number, or a text with one", `isNumeric("10.50")`, `true`},
	{"json", "text", function{1, 1, parseJSON},
		"The value in a JSON text", `json('{"a": [1]}').a`, `[1]`},
	{"number", "value", function{1, 1, toNumber},
		"The number in a text; 1 or 0 for true or false", `number("10.25")`, `10.25`},
	{"string", "value", function{1, 1, func(a []any) (any, error) { return textOf(a[0]) }},
		"A single value as a text", `string(42)`, `"42"`},
	{"type", "value", function{1, 1, typeName},
		"null, bool, number, string, array, object, date or interval", `type([1])`, `"array"`},
}

var listDefinitions = []definition{
	{"all", "list, condition", predicate("all"),
		"Whether all items match", `all([1, 2], # > 1)`, `false`},
	{"count", "list, condition", predicate("count"),
		"The number of items that match", `count([1, 2, 3], # > 1)`, `2`},
	{"filter", "list, condition", predicate("filter"),
		"The items that match", `filter([1, 2, 3], # > 1)`, `[2,3]`},
	{"flatMap", "list, expression", predicate("map"),
		"The lists of all items as one", `flatMap([1, 2], [#, 0])`, `[1,0,2,0]`},
	{"flatten", "list", function{1, 1, flattenList},
		"The list with one level of nesting less", `flatten([[1, 2], 3])`, `[1,2,3]`},
	{"keys", "object or list", function{1, 1, keysOfObject},
		"The names or the indexes", `keys({a: 1})`, `["a"]`},
	{"map", "list, expression", predicate("map"),
		"The result for each item", `map([1, 2] as n, n * 10)`, `[10,20]`},
	{"merge", "list", function{1, 1, mergeValues},
		"The objects or lists as one; later fields win", `merge([{a: 1, b: 1}, {b: 2}])`, `{"a":1,"b":2}`},
	{"mergeDeep", "list", function{1, 1, func(a []any) (any, error) { return mergeObjects(a[0], mergeDeep) }},
		"The objects as one, at all levels", `mergeDeep([{a: [1]}, {a: [2]}])`, `{"a":[1,2]}`},
	{"none", "list, condition", predicate("none"),
		"Whether no item matches", `none([1, 2], # > 2)`, `true`},
	{"one", "list, condition", predicate("one"),
		"Whether exactly one item matches", `one([1, 2], # > 1)`, `true`},
	{"some", "list, condition", predicate("any"),
		"Whether any item matches", `some([1, 2], # > 1)`, `true`},
	{"values", "object", function{1, 1, valuesOfObject},
		"The values", `values({a: 1})`, `[1]`},
}

var dateDefinitions = []definition{
	{"d", "value?, zone?", function{0, 2, newMoment},
		"A date; without a value, or with only a zone, the current time", `d("2024-02-29 10:00", "Europe/Berlin")`, `"2024-02-29T10:00:00+01:00"`},
	{"add", "duration or number, unit?", moveDate(1),
		"A later date; a day has 24 hours", `d("2024-01-31").add(1, "month")`, `"2024-02-29T00:00:00Z"`},
	{"day", "", datePart(time.Time.Day),
		"The day of the month", `d(at).day()`, `29`},
	{"dayOfYear", "", datePart(time.Time.YearDay),
		"The day of the year", `d(at).dayOfYear()`, `60`},
	{"diff", "date, unit?", dateMethod(dateDifference),
		"The time since the other date, in milliseconds or whole units", `d(at).diff("2024-02-01", "day")`, `28`},
	{"endOf", "unit", unitEdge(endOf),
		"The last moment of the unit", `d(at).endOf("year")`, `"2024-12-31T23:59:59Z"`},
	{"format", "format?", dateMethod(formatMoment),
		"A text, by the directives of strftime", `d(at).format("%d.%m.%Y %H:%M")`, `"29.02.2024 10:11"`},
	{"hour", "", datePart(time.Time.Hour),
		"The hour, from 0 to 23", `d(at).hour()`, `10`},
	{"isAfter", "date, unit?", compareDates(func(order int) bool { return order > 0 }),
		"Whether it is later", `d(at).isAfter("2024-02-29")`, `true`},
	{"isBefore", "date, unit?", compareDates(func(order int) bool { return order < 0 }),
		"Whether it is earlier", `d(at).isBefore("2024-03-01")`, `true`},
	{"isLeapYear", "", datePart(func(t time.Time) bool { return endOf(t, "year").YearDay() == 366 }),
		"Whether its year has 366 days", `d(at).isLeapYear()`, `true`},
	{"isSame", "date, unit?", compareDates(func(order int) bool { return order == 0 }),
		"Whether it is the same, or in the same unit", `d(at).isSame("2024-02-01", "month")`, `true`},
	{"isSameOrAfter", "date, unit?", compareDates(func(order int) bool { return order >= 0 }),
		"Whether it is not earlier", `d(at).isSameOrAfter("2024-03-01")`, `false`},
	{"isSameOrBefore", "date, unit?", compareDates(func(order int) bool { return order <= 0 }),
		"Whether it is not later", `d(at).isSameOrBefore("2024-02-29", "day")`, `true`},
	{"isToday", "", isDaysFromNow(0),
		"Whether it is today in its zone", `d().isToday()`, `true`},
	{"isTomorrow", "", isDaysFromNow(1),
		"Whether it is tomorrow in its zone", `d().add("1d").isTomorrow()`, `true`},
	{"isValid", "", dateMethod(func(m moment, _ []any) (any, error) { return m.valid, nil }),
		"Whether the date could be read and exists", `d("2023-02-29").isValid()`, `false`},
	{"isYesterday", "", isDaysFromNow(-1),
		"Whether it was yesterday in its zone", `d().sub("1d").isYesterday()`, `true`},
	{"minute", "", datePart(time.Time.Minute),
		"The minute", `d(at).minute()`, `11`},
	{"month", "", datePart(func(t time.Time) int { return int(t.Month()) }),
		"The month, from 1 to 12", `d(at).month()`, `2`},
	{"offsetName", "", datePart(zoneName),
		"The name of its zone", `d(at).offsetName()`, `"Etc/UTC"`},
	{"quarter", "", datePart(quarterOf),
		"The quarter, from 1 to 4", `d(at).quarter()`, `1`},
	{"second", "", datePart(time.Time.Second),
		"The second", `d(at).second()`, `12`},
	{"set", "unit, number", dateMethod(setDatePart),
		"The date with one part replaced; week and quarter change nothing", `d(at).set("hour", 3)`, `"2024-02-29T03:11:12Z"`},
	{"startOf", "unit", unitEdge(startOf),
		"The first moment of the unit", `d(at).startOf("week")`, `"2024-02-26T00:00:00Z"`},
	{"sub", "duration or number, unit?", moveDate(-1),
		"An earlier date", `d(at).sub("1d 2h")`, `"2024-02-28T08:11:12Z"`},
	{"timestamp", "", datePart(func(t time.Time) int { return int(t.UnixMilli()) }),
		"Milliseconds since 1970", `d(at).timestamp()`, `1709201472000`},
	{"tz", "zone", dateMethod(func(m moment, a []any) (any, error) { return newMoment([]any{m, firstArgument(a)}) }),
		"The same moment in another zone", `d(at).tz("Asia/Tokyo")`, `"2024-02-29T19:11:12+09:00"`},
	{"week", "", datePart(week),
		"The ISO week", `d(at).week()`, `9`},
	{"weekday", "", datePart(weekday),
		"The day of the week; Monday is 1", `d(at).weekday()`, `4`},
	{"year", "", datePart(time.Time.Year),
		"The year", `d(at).year()`, `2024`},
}

var secondsDefinitions = []definition{
	{"date", "date", function{1, 1, unixSeconds},
		"Seconds since 1970", `date(at)`, `1709201472`},
	{"dateString", "date", function{1, 1, ofDate(func(t time.Time) any { return t.Format(time.DateTime) + formatPart(t, ".f") })},
		"The date as a text", `dateString(1709201472)`, `"2024-02-29 10:11:12"`},
	{"dayOfMonth", "date", function{1, 1, ofDate(func(t time.Time) any { return t.Day() })},
		"The day of the month", `dayOfMonth(at)`, `29`},
	{"dayOfWeek", "date", function{1, 1, ofDate(func(t time.Time) any { return weekday(t) })},
		"The day of the week; Monday is 1", `dayOfWeek(at)`, `4`},
	{"dayOfYear", "date", function{1, 1, ofDate(func(t time.Time) any { return t.YearDay() })},
		"The day of the year", `dayOfYear(at)`, `60`},
	{"duration", "text", function{1, 1, parseDuration},
		"The duration in seconds", `duration("1h 30m")`, `5400`},
	{"endOf", "date, unit", function{2, 2, edgeFunction(endOf)},
		"The last second of the unit", `endOf(at, "day")`, `1709251199`},
	{"monthOfYear", "date", function{1, 1, ofDate(func(t time.Time) any { return int(t.Month()) })},
		"The month, from 1 to 12", `monthOfYear(at)`, `2`},
	{"monthString", "date", function{1, 1, ofDate(func(t time.Time) any { return t.Format("Jan") })},
		"The short name of the month", `monthString(at)`, `"Feb"`},
	{"startOf", "date, unit", function{2, 2, edgeFunction(startOf)},
		"The first second of the unit", `startOf(at, "day")`, `1709164800`},
	{"time", "time or date", function{1, 1, timeOfDay},
		"Seconds since midnight", `time("01:30")`, `5400`},
	{"weekdayString", "date", function{1, 1, ofDate(func(t time.Time) any { return t.Format("Mon") })},
		"The short name of the day", `weekdayString(at)`, `"Thu"`},
	{"weekOfYear", "date", function{1, 1, ofDate(func(t time.Time) any { return week(t) })},
		"The ISO week", `weekOfYear(at)`, `9`},
	{"year", "date", function{1, 1, ofDate(func(t time.Time) any { return t.Year() })},
		"The year", `year(at)`, `2024`},
}
