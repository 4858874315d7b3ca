package mysqlcdc

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/lists"
)

// pageRows is how many rows one query returns.
const pageRows = 10_000

// copiedTable is a table whose existing rows are read.
type copiedTable struct {
	*presentTable
	name  string    // quoted, with its schema
	order []keyPart // of its rows
}

// newCopiedTable orders the rows as the index does, or as position.isByColumns says.
func newCopiedTable(t *presentTable, isByColumns bool) copiedTable {
	copied := copiedTable{presentTable: t, name: quoteTable(t.Name), order: t.key}
	if isByColumns {
		copied.order = lists.Map(slices.Sorted(slices.Values(t.keyColumns())), func(column int) keyPart { return keyPart{column: column} })
	}

	return copied
}

func (t copiedTable) nameAndKey() changes.Table {
	return changes.Table{Name: t.name, Key: lists.Map(t.order, func(part keyPart) string { return t.columns[part.column].Name })}
}

// needsSort reports whether the index lacks the order of the rows.
func (t copiedTable) needsSort() bool {
	return !slices.Equal(t.order, t.key) || slices.ContainsFunc(t.key, func(part keyPart) bool { return part.isPrefix || t.isPaddedInIndex(part) })
}

// isPaddedInIndex reports whether a column is a CHAR with a NO PAD collation of MariaDB. Its index puts "a"
// after "a\t", and a comparison puts it before.
func (t copiedTable) isPaddedInIndex(part keyPart) bool {
	column := &t.columns[part.column]
	return column.Type == gomysql.MYSQL_TYPE_STRING && strings.Contains(column.collation, "nopad")
}

// isOnePage reports whether one query reads all rows, since each page would read the table again. The
// server can't seek to an ENUM or SET.
func (t copiedTable) isOnePage() bool {
	return t.needsSort() || slices.ContainsFunc(t.key, func(part keyPart) bool { return t.columns[part.column].HasLabels() })
}

// sorted returns the expression by which a column is sorted.
func (t copiedTable) sorted(part keyPart) string {
	name := quoteName(t.columns[part.column].Name)
	if t.isPaddedInIndex(part) {
		return "CONCAT(" + name + ")"
	}

	return name
}

// pageQuery reads the rows after a key, or the first ones.
func (t copiedTable) pageQuery(after changes.RowKey) (string, error) {
	where := "TRUE"
	if after != nil {
		var err error
		if where, err = t.afterKey(after); err != nil {
			return "", err
		}
	}

	selected := lists.Map(t.columns, func(c presentColumn) string { return c.Selected(quoteName(c.Name)) })
	order := lists.Map(t.order, func(part keyPart) string {
		if part.isDescending {
			return t.sorted(part) + " DESC"
		}

		return t.sorted(part)
	})
	query := fmt.Sprintf("SELECT %s FROM %s FORCE INDEX (%s) WHERE %s ORDER BY %s", strings.Join(selected, ", "), t.name, quoteName(t.index), where, strings.Join(order, ", "))
	if t.isOnePage() {
		return query, nil
	}

	return query + " LIMIT " + strconv.Itoa(pageRows), nil
}

// afterKey returns a > 1 OR (a = 1 AND b > 2). The server would not seek in the index for (a, b) > (1, 2).
func (t copiedTable) afterKey(key changes.RowKey) (string, error) {
	if len(key) != len(t.order) {
		return "", t.alteredKey()
	}

	var alternatives []string
	equal := ""
	for _, part := range t.order {
		column := &t.columns[part.column]
		literal, err := t.literal(column, key)
		if err != nil {
			return "", err
		}

		name, comparison := t.sorted(part), " > "
		if column.HasLabels() {
			name = "CAST(" + name + " AS UNSIGNED)" // they are sorted by their numbers
		}

		if part.isDescending {
			comparison = " < "
		}

		alternatives = append(alternatives, "("+equal+name+comparison+literal+")")
		equal += name + " = " + literal + " AND "
	}

	return strings.Join(alternatives, " OR "), nil
}

var (
	// plainValue matches numbers, dates, times, UUIDs and addresses.
	plainValue = regexp.MustCompile(`^[-+0-9a-f.: ]+$`)
	bytesValue = regexp.MustCompile(`^x'[0-9a-f]*'$`)
)

// unquote returns the text of a JSON string, and other values as they are.
func unquote(value string) (text string, isString bool) {
	if !strings.HasPrefix(value, `"`) || json.Unmarshal([]byte(value), &text) != nil {
		return value, false
	}

	return text, true
}

// literal returns a value of a key, which is a binlog.Row.SortValue, as an expression that compares like
// its column.
func (t copiedTable) literal(column *presentColumn, key changes.RowKey) (string, error) {
	text, isString := unquote(key[column.Name])
	decoded, notBase64 := base64.StdEncoding.DecodeString(text)
	if column.Alias != "" && notBase64 == nil { // as earlier versions stored it
		text = string(decoded)
	}

	isText, isBytes := column.IsString() && column.Charset != nil, column.IsString() && column.Charset == nil && column.Alias == ""
	switch {
	case isText && isString:
		return fmt.Sprintf("CONVERT(_utf8mb4 x'%x' USING %s) COLLATE %s", text, column.charset, column.collation), nil
	case isText && bytesValue.MatchString(text):
		return fmt.Sprintf("_%s %s COLLATE %s", column.charset, text, column.collation), nil
	case isBytes && isString && notBase64 == nil:
		return fmt.Sprintf("x'%x'", decoded), nil
	case isText, isBytes, !plainValue.MatchString(text):
	case column.Alias != "":
		return "CAST('" + text + "' AS " + column.Alias + ")", nil
	case column.Type == gomysql.MYSQL_TYPE_TIME2:
		return "CAST('" + text + "' AS TIME(6))", nil
	case isDate(column):
		return "'" + text + "'", nil // CAST would give NULL for a zero date
	case column.Type == gomysql.MYSQL_TYPE_FLOAT, column.Type == gomysql.MYSQL_TYPE_DOUBLE:
		bits := 64
		if column.Type == gomysql.MYSQL_TYPE_FLOAT {
			bits = 32 // the server compares it as a DOUBLE, where 1.1 is another number
		}

		if number, err := strconv.ParseFloat(text, bits); err == nil {
			return strconv.FormatFloat(number, 'e', -1, 64), nil
		}
	case parseNumber(text) != nil:
		return text, nil
	}

	return "", t.alteredKey()
}

func (t copiedTable) alteredKey() error {
	return fmt.Errorf("the key of %s was altered while its first copy was interrupted: %w", t.Name, connectors.ErrGap)
}

func isDate(column *presentColumn) bool {
	return column.Type == gomysql.MYSQL_TYPE_DATE || column.Type == gomysql.MYSQL_TYPE_DATETIME2 || column.Type == gomysql.MYSQL_TYPE_TIMESTAMP2
}

func parseNumber(text string) *big.Rat {
	number, _ := new(big.Rat).SetString(text)
	return number
}

// compareKeys compares two keys in the order of the copy.
func (s *server) compareKeys(ctx context.Context, t copiedTable, a, b changes.RowKey) (order int, err error) {
	for _, part := range t.order {
		if order, err = s.compareValues(ctx, t, &t.columns[part.column], a, b); part.isDescending {
			order = -order
		}

		if order != 0 || err != nil {
			break
		}
	}

	return order, err
}

func (s *server) compareValues(ctx context.Context, t copiedTable, column *presentColumn, a, b changes.RowKey) (order int, err error) {
	left, leftErr := t.literal(column, a)
	right, rightErr := t.literal(column, b)
	switch err := cmp.Or(leftErr, rightErr); {
	case err != nil:
		return 0, s.gap(err)
	case left == right, isDate(column):
		return strings.Compare(left, right), nil
	case parseNumber(left) != nil && parseNumber(right) != nil:
		return parseNumber(left).Cmp(parseNumber(right)), nil
	}

	// Only the server knows the order of texts.
	err = s.db.QueryRowContext(ctx, fmt.Sprintf("SELECT (%[1]s > %[2]s) - (%[1]s < %[2]s)", left, right)).Scan(&order)
	return order, s.wrapError("compare a change with the copied rows", err)
}
