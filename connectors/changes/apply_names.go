package changes

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/message"
)

// ColumnNames finds the column of a field. It is safe for concurrent use.
type ColumnNames struct {
	exact  map[string]int
	folded map[string]int // -1 if several columns have this form
}

// NewColumnNames returns the finder for the columns of a table.
func NewColumnNames(columns []string) *ColumnNames {
	names := &ColumnNames{exact: make(map[string]int, len(columns)), folded: make(map[string]int, len(columns))}
	for i, column := range columns {
		names.exact[column] = i
		folded := string(appendFolded(nil, column))
		if _, isTaken := names.folded[folded]; isTaken {
			i = -1
		}

		names.folded[folded] = i
	}

	return names
}

// Find returns the index of the column with the field's name. Otherwise it returns the only column whose name
// differs just in letter case and spaces (see SameName), or -1. Within a record, an exact match comes first.
func (n *ColumnNames) Find(field string) (column int, isExact bool) {
	if at, ok := n.exact[field]; ok {
		return at, true
	}

	var buf [64]byte
	if at, ok := n.folded[string(appendFolded(buf[:0], field))]; ok {
		return at, false
	}

	return -1, false
}

// Has reports whether Find finds a column.
func (n *ColumnNames) Has(field string) bool {
	column, _ := n.Find(field)
	return column >= 0
}

// SameName reports whether two names differ at most in letter case, in spaces around them, and in
// spaces in place of underscores, such as " Order ID" and "order_id".
func SameName(a, b string) bool {
	var first, second [64]byte
	return string(appendFolded(first[:0], a)) == string(appendFolded(second[:0], b))
}

// FoldName returns the form that all names share for which SameName is true.
func FoldName(name string) string { return string(appendFolded(nil, name)) }

// UnnamedColumn is the column for a field without a name, such as the index in a CSV file of pandas.
const UnnamedColumn = "_unnamed"

func appendFolded(dst []byte, name string) []byte {
	for _, letter := range cmp.Or(strings.TrimSpace(name), UnnamedColumn) {
		if unicode.IsSpace(letter) {
			letter = '_'
		}

		dst = utf8.AppendRune(dst, unicode.ToLower(letter))
	}

	return dst
}

// NoColumnError returns the error of a record of which no field has a column.
func NoColumnError(fields, columns []string) error { return NoColumnErrorFrom(nil, fields, columns) }

// NoColumnErrorFrom is NoColumnError with advice that fits the record's table, which may be nil.
func NoColumnErrorFrom(source *message.Table, fields, columns []string) error {
	hint := "rename the fields or the columns"
	isCSV := source != nil && source.Rest != nil && source.Rest.Spelling == message.SpellingCell
	if isCSV {
		hint += "; in a CSV file, check that the first row is the header"
	}

	if isCSV && len(fields) == 1 {
		if at := strings.IndexAny(fields[0], ";,\t|"); at >= 0 {
			hint = fmt.Sprintf("if this is the header of a CSV file, set its separator to %q; if it is a title, skip that row", fields[0][at:at+1])
		}
	}

	return cause.Blame(cause.Setup, fmt.Errorf("no field has a column: the record has %s, and the table has %s (%s)", listNames(fields), listNames(columns), hint))
}

// listNames quotes the first names of a list.
func listNames(names []string) string {
	const most = 12
	var quoted []string
	for _, name := range names[:min(len(names), most)] {
		quoted = append(quoted, fmt.Sprintf("%.100q", name))
	}

	list := strings.Join(quoted, ", ")
	if len(names) > most {
		list += " and " + strconv.Itoa(len(names)-most) + " more"
	}

	return list
}
