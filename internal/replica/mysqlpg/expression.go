package mysqlpg

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// valueKind groups the types whose values both systems treat alike. MySQL converts between kinds by rules of its own, so an
// expression that mixes them has no translation.
type valueKind int

const (
	untranslated valueKind = iota
	boolValue
	exactValue
	floatValue
	textValue
	dateValue
	instantValue
	// opaqueValue can only be tested for NULL.
	opaqueValue
)

// term is an expression of PostgreSQL that needs no further parentheses.
type term struct {
	sql  string
	kind valueKind
}

func (t term) asNumber() term {
	if t.kind == boolValue {
		return term{t.sql + "::integer", exactValue}
	}

	return t
}

func (t term) asBool() term {
	if t.kind == exactValue {
		return term{"(" + t.sql + " <> 0)", boolValue}
	}

	return t
}

// translator rewrites the expressions of one table.
type translator struct {
	from, to *db.Table
	// qualifier comes before each column.
	qualifier string
	// comparesTexts allows = and IN for texts, whose result depends on a collation. That is only for checks, which refuse a row
	// with an error, and never store another value.
	comparesTexts bool
}

// condition returns the expression of a check, or "".
func (t translator) condition(e binlog.Expression) string {
	// The cast fails instead of returning false, so it can't be a part of something else.
	if e.Op == "json_valid()" && len(e.Args) == 1 {
		if text := t.translate(e.Args[0]); text.kind == textValue {
			return "(json_typeof(" + text.sql + "::json) <> '')"
		}
	}

	t.comparesTexts = true
	if result := t.translate(e).asBool(); result.kind == boolValue {
		return result.sql
	}

	return ""
}

// value returns an expression that can be assigned to a column, or "".
func (t translator) value(e binlog.Expression, column string) string {
	result, wanted := t.translate(e), t.column(column).kind
	if wanted != boolValue {
		result = result.asNumber()
	}

	// MySQL drops the spaces at the end of a CHAR, and times with fewer digits are rounded or cut.
	switch {
	case result.kind != wanted || !slices.Contains([]valueKind{boolValue, exactValue, textValue}, wanted):
		return ""
	case wanted == textValue && findColumn(t.from, column).Padded:
		return "rtrim(" + result.sql + ")"
	}

	return result.sql
}

func (t translator) translate(e binlog.Expression) term {
	args := lists.Map(e.Args, t.translate)
	if slices.Contains(args, term{}) {
		return term{}
	}

	numbers, bools := lists.Map(args, term.asNumber), lists.Map(args, term.asBool)
	switch op := strings.ToUpper(e.Op); e.Op {
	case binlog.OpColumn:
		return t.column(e.Text)
	case binlog.OpNumber:
		if e.Text[0] == '-' {
			e.Text = "(" + e.Text + ")"
		}

		return termIf(!strings.Contains(e.Text, "e"), exactValue, e.Text)
	case binlog.OpText:
		return termIf(isShownExactly(e.Text), textValue, postgres.QuoteText(e.Text))
	case "and", "or":
		return termIf(areAll(bools, boolValue), boolValue, joinTerms(bools, " "+op+" "))
	case "not":
		return termIf(areAll(bools, boolValue), boolValue, "(NOT "+bools[0].sql+")")
	case "is null", "is not null":
		return term{"(" + args[0].sql + " " + op + ")", boolValue}
	case "+", "-", "*": // MySQL computes with 64 bits, whatever the columns have
		return termIf(areAll(numbers, exactValue), exactValue, joinTerms(numbers, "::numeric "+op+" "))
	case "=", "<>", "in", "not in":
		return termIf(areOrdered(numbers) || t.comparesTexts && areAll(args, textValue), boolValue, comparison(op, numbers))
	case "<", "<=", ">", ">=", "between", "not between":
		return termIf(areOrdered(numbers), boolValue, comparison(op, numbers))
	}

	return t.call(e, numbers)
}

func (t translator) call(e binlog.Expression, args []term) term {
	if len(args) == 0 {
		return term{}
	}

	first, isOneText := args[0], len(args) == 1 && args[0].kind == textValue
	switch e.Op {
	case "abs()":
		return termIf(len(args) == 1 && first.kind == exactValue, exactValue, "abs("+first.sql+"::numeric)")
	case "char_length()":
		return termIf(isOneText, exactValue, "char_length("+first.sql+")")
	case "length()", "octet_length()":
		return termIf(isOneText && t.usesOnlyUTF8(e), exactValue, "octet_length("+first.sql+")")
	case "trim()":
		return termIf(isOneText, textValue, "btrim("+first.sql+")")
	case "concat()":
		return termIf(areAll(args, textValue), textValue, joinTerms(args, " || "))
	case "coalesce()", "ifnull()":
		return termIf(areAll(args, textValue) || areAll(args, exactValue), first.kind, "coalesce"+joinTerms(args, ", "))
	}

	return term{}
}

func (t translator) usesOnlyUTF8(e binlog.Expression) bool {
	if e.Op == binlog.OpColumn {
		return isUTF8(findColumn(t.from, e.Text))
	}

	return !slices.ContainsFunc(e.Args, func(arg binlog.Expression) bool { return !t.usesOnlyUTF8(arg) })
}

func isUTF8(column *db.Column) bool { return strings.HasPrefix(column.Details, "CHARACTER SET utf8") }

var valueKinds = map[message.Type]valueKind{
	message.TypeBool: boolValue, message.TypeInt: exactValue, message.TypeDecimal: exactValue, message.TypeFloat: floatValue,
	message.TypeText: textValue, message.TypeEnum: textValue,
	message.TypeDate: dateValue, message.TypeTimestamp: dateValue, message.TypeInstant: instantValue,
}

func (t translator) column(name string) term {
	from := findColumn(t.from, name)
	if from == nil {
		return term{}
	}

	// MySQL takes 24 for 2024 when it compares a year.
	kind := valueKinds[findColumn(t.to, from.Name).Type]
	if kind != boolValue && kind != valueKinds[from.Type] || mysql.BaseType(from.Native) == "year" {
		kind = opaqueValue
	}

	return term{t.qualifier + postgres.Quote(from.Name), cmp.Or(kind, opaqueValue)}
}

// findColumn also finds a name in another letter case, as MySQL does. It may return nil.
func findColumn(table *db.Table, name string) *db.Column {
	at := table.Find(name)
	if at < 0 {
		at = slices.IndexFunc(table.Columns, func(column db.Column) bool { return strings.EqualFold(column.Name, name) })
	}

	if at < 0 {
		return nil
	}

	return &table.Columns[at]
}

// isShownExactly reports whether a text of the catalog is certain, and fit for PostgreSQL. The servers show emoji as ?.
func isShownExactly(text string) bool { return isStorable(text) && !strings.Contains(text, "?") }

func isStorable(text string) bool { return utf8.ValidString(text) && !strings.Contains(text, "\x00") }

// dateLiteral has no time, which PostgreSQL would drop beside a date.
var dateLiteral = regexp.MustCompile(`^'\d{4}-\d\d-\d\d'$`)

// areOrdered reports whether both systems put some values into the same order.
func areOrdered(args []term) bool {
	if args[0].kind == dateValue {
		return !slices.ContainsFunc(args, func(arg term) bool { return arg.kind != dateValue && !dateLiteral.MatchString(arg.sql) })
	}

	return areAll(args, exactValue, floatValue) || areAll(args, instantValue)
}

func comparison(op string, args []term) string {
	first := args[0].sql
	if slices.ContainsFunc(args, func(arg term) bool { return arg.kind == floatValue }) {
		first += "::double precision" // IN would round its list to a real
	}

	switch {
	case len(args) < 2:
		return ""
	case strings.HasSuffix(op, "IN"):
		return "(" + first + " " + op + " " + joinTerms(args[1:], ", ") + ")"
	case strings.HasSuffix(op, "BETWEEN"):
		return "(" + first + " " + op + " " + args[1].sql + " AND " + args[2].sql + ")"
	}

	return "(" + first + " " + op + " " + args[1].sql + ")"
}

func termIf(isSame bool, kind valueKind, sql string) term {
	if !isSame || sql == "" {
		return term{}
	}

	return term{sql, kind}
}

func areAll(args []term, kinds ...valueKind) bool {
	return !slices.ContainsFunc(args, func(arg term) bool { return !slices.Contains(kinds, arg.kind) })
}

func joinTerms(args []term, separator string) string {
	return "(" + strings.Join(lists.Map(args, func(arg term) string { return arg.sql }), separator) + ")"
}
