package capture

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// Ordered is a table with an order of its rows. A key has a binlog.Row.SortValue for the name of each column.
type Ordered struct {
	*Table
	Order []dial.KeyPart
}

// SortedQuery returns a query for some columns of the rows that meet a condition, in their order.
func (t Ordered) SortedQuery(columns []Column, where string) string {
	order := lists.Map(t.Order, func(part dial.KeyPart) string {
		if part.IsDescending {
			return t.sorted(part) + " DESC"
		}

		return t.sorted(part)
	})

	return fmt.Sprintf("SELECT %s FROM %s FORCE INDEX (%s) WHERE %s ORDER BY %s", Selected(columns), QuoteTable(t.Name), dial.QuoteName(t.KeyIndex), where, strings.Join(order, ", "))
}

// NeedsSort reports whether the index lacks the order of the rows.
func (t Ordered) NeedsSort() bool {
	return !slices.Equal(t.Order, t.Key) || slices.ContainsFunc(t.Key, func(part dial.KeyPart) bool { return part.Prefix > 0 || t.isPaddedInIndex(part) })
}

// isPaddedInIndex reports whether a column is a CHAR with a NO PAD collation of MariaDB. Its index puts "a"
// after "a\t", and a comparison puts it before.
func (t Ordered) isPaddedInIndex(part dial.KeyPart) bool {
	column := &t.Columns[part.Column]
	return column.Type == gomysql.MYSQL_TYPE_STRING && strings.Contains(column.CollationName, "nopad")
}

// IsOnePage reports whether one query reads all rows, since each page would read the table again. The
// server can't seek to an ENUM or SET.
func (t Ordered) IsOnePage() bool {
	return t.NeedsSort() || slices.ContainsFunc(t.Key, func(part dial.KeyPart) bool { return t.Columns[part.Column].HasLabels() })
}

// sorted returns the expression by which a column is sorted.
func (t Ordered) sorted(part dial.KeyPart) string {
	name := dial.QuoteName(t.Columns[part.Column].Name)
	if t.isPaddedInIndex(part) {
		return "CONCAT(" + name + ")"
	}

	return name
}

// AfterKey returns a > 1 OR (a = 1 AND b > 2). The server would not seek in the index for (a, b) > (1, 2).
func (t Ordered) AfterKey(key map[string]string) (string, error) { return t.fromKey(key, false) }

func (t Ordered) reversed() Ordered {
	return Ordered{Table: t.Table, Order: lists.Map(t.Order, func(part dial.KeyPart) dial.KeyPart {
		part.IsDescending = !part.IsDescending
		return part
	})}
}

func (t Ordered) fromKey(key map[string]string, isIncluded bool) (string, error) {
	if len(key) != len(t.Order) {
		return "", t.alteredKey()
	}

	var alternatives []string
	equal := ""
	for i, part := range t.Order {
		column := &t.Columns[part.Column]
		literal, err := t.Literal(column, key)
		if err != nil {
			return "", err
		}

		name, comparison := t.sorted(part), " >"
		if column.HasLabels() {
			name = "CAST(" + name + " AS UNSIGNED)" // they are sorted by their numbers
		}

		if part.IsDescending {
			comparison = " <"
		}

		if isIncluded && i == len(t.Order)-1 {
			comparison += "="
		}

		alternatives = append(alternatives, "("+equal+name+comparison+" "+literal+")")
		equal += name + " = " + literal + " AND "
	}

	return strings.Join(alternatives, " OR "), nil
}

// Between returns the condition for the rows after one key, up to and including another. nil is an open end.
func (t Ordered) Between(after, through map[string]string) (condition string, err error) {
	condition = "TRUE"
	if after != nil {
		condition, err = t.AfterKey(after)
	}

	if through == nil || err != nil {
		return condition, err
	}

	// With NOT and AfterKey, the server would read on to the next value of the first column.
	upTo, err := t.reversed().fromKey(through, true)
	return "(" + condition + ") AND (" + upTo + ")", err
}

var (
	// plainValue matches numbers, dates, times, UUIDs and addresses.
	plainValue = regexp.MustCompile(`^[-+0-9a-f.: ]+$`)
	bytesValue = regexp.MustCompile(`^x'[0-9a-f]*'$`)
)

// Unquote returns the text of a JSON string, and other values as they are.
func Unquote(value string) (text string, isString bool) {
	if !strings.HasPrefix(value, `"`) || json.Unmarshal([]byte(value), &text) != nil {
		return value, false
	}

	return text, true
}

// Literal returns a value of a key as an expression that compares like its column.
func (t Ordered) Literal(column *Column, key map[string]string) (string, error) {
	literal, ok := column.literal(key[column.Name])
	if !ok {
		return "", t.alteredKey()
	}

	return literal, nil
}

// Equals returns the condition that the column has a binlog.Row.Value. It fails for a value of another type.
func (c *Column) Equals(value []byte) (condition string, ok bool) {
	name := dial.QuoteName(c.Name)
	text, isString := Unquote(string(value))
	switch {
	case value == nil:
		return name + " IS NULL", true
	case c.HasLabels(): // the server would take a text of digits for the number of a label
		return fmt.Sprintf("CAST(CONVERT(%s USING utf8mb4) AS BINARY) = x'%x'", name, text), isString
	case c.Type == gomysql.MYSQL_TYPE_GEOMETRY:
		decoded, err := base64.StdEncoding.DecodeString(text)
		return fmt.Sprintf("CAST(%s AS BINARY) = x'%x'", name, decoded), err == nil
	}

	literal, ok := c.literal(string(value))
	return name + " = " + literal, ok
}

// literal returns the expression for a binlog.Row.SortValue.
func (c *Column) literal(value string) (literal string, ok bool) {
	text, isString := Unquote(value)
	decoded, notBase64 := base64.StdEncoding.DecodeString(text)
	if c.Alias != "" && notBase64 == nil { // as earlier versions stored it
		text = string(decoded)
	}

	isText, isBytes := c.IsString() && c.Charset != nil, c.IsString() && c.Charset == nil && c.Alias == ""
	switch {
	case isText && isString:
		return fmt.Sprintf("CONVERT(_utf8mb4 x'%x' USING %s) COLLATE %s", text, c.CharsetName, c.CollationName), true
	case isText && bytesValue.MatchString(text):
		return fmt.Sprintf("_%s %s COLLATE %s", c.CharsetName, text, c.CollationName), true
	case isBytes && isString && notBase64 == nil:
		return fmt.Sprintf("x'%x'", decoded), true
	case isText, isBytes, !plainValue.MatchString(text):
	case c.Alias != "":
		return "CAST('" + text + "' AS " + c.Alias + ")", true
	case c.Type == gomysql.MYSQL_TYPE_TIME2:
		return "CAST('" + text + "' AS TIME(6))", true
	case c.IsDate():
		return "'" + text + "'", true // CAST would give NULL for a zero date
	case c.Type == gomysql.MYSQL_TYPE_FLOAT, c.Type == gomysql.MYSQL_TYPE_DOUBLE:
		bits := 64
		if c.Type == gomysql.MYSQL_TYPE_FLOAT {
			bits = 32 // the server compares it as a DOUBLE, where 1.1 is another number
		}

		if number, err := strconv.ParseFloat(text, bits); err == nil {
			return strconv.FormatFloat(number, 'e', -1, 64), true
		}
	case isNumber(text):
		return text, true
	}

	return "", false
}

func (t Ordered) alteredKey() error {
	return fmt.Errorf("the key of %s was altered while its first copy was interrupted: %w", t.Name, fault.ErrGap)
}

// IsDate reports whether the column has a date, with or without a time.
func (c *Column) IsDate() bool {
	return c.Type == gomysql.MYSQL_TYPE_DATE || c.Type == gomysql.MYSQL_TYPE_DATETIME2 || c.Type == gomysql.MYSQL_TYPE_TIMESTAMP2
}

func isNumber(text string) bool {
	_, ok := new(big.Rat).SetString(text)
	return ok
}

// HasGeometryInKey reports whether the key has a column without an order.
func (t *Table) HasGeometryInKey() bool {
	return slices.ContainsFunc(t.Key, func(part dial.KeyPart) bool { return t.Columns[part.Column].Type == gomysql.MYSQL_TYPE_GEOMETRY })
}

// HasOrderOf reports whether the keys of an earlier version of the table still have the same places in its index.
func (t *Table) HasOrderOf(earlier *Table) bool {
	return t.KeyIndex == earlier.KeyIndex && slices.EqualFunc(earlier.Key, t.Key, func(a, b dial.KeyPart) bool {
		was, is := DescribeColumn(&earlier.Columns[a.Column]), DescribeColumn(&t.Columns[b.Column])
		return was.Name == is.Name && was.Details == is.Details && FindLoss(&was, &is) == "" && a.Prefix == b.Prefix && a.IsDescending == b.IsDescending
	})
}
