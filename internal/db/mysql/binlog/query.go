package binlog

import (
	"bytes"
	"fmt"
	"strconv"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// Selected returns the expression with which a query reads the column for Row.Targets. The session must
// have character_set_results = binary, so that texts arrive as they are stored.
func (c *Column) Selected(quotedName string) string {
	switch c.PlainType() {
	case gomysql.MYSQL_TYPE_FLOAT, gomysql.MYSQL_TYPE_DOUBLE:
		return quotedName + " * 1e0" // otherwise the server rounds it
	case gomysql.MYSQL_TYPE_DATE, gomysql.MYSQL_TYPE_DATETIME2, gomysql.MYSQL_TYPE_TIMESTAMP2:
		return "CAST(" + quotedName + " AS CHAR)" // otherwise the driver parses it
	case gomysql.MYSQL_TYPE_ENUM, gomysql.MYSQL_TYPE_SET:
		return fmt.Sprintf("CONCAT(CAST(%[1]s AS UNSIGNED), ':', CAST(%[1]s AS BINARY))", quotedName)
	}

	return quotedName
}

// Targets returns the arguments with which sql.Rows.Scan fills the row.
func (r *Row) Targets(columns []Column) []any {
	targets := make([]any, len(columns))
	for i := range columns {
		targets[i] = &target{row: r, column: &columns[i], isFirst: i == 0}
	}

	return targets
}

type target struct {
	row     *Row
	column  *Column
	isFirst bool
}

// Scan implements sql.Scanner.
func (t *target) Scan(sent any) error {
	r := t.row
	if t.isFirst {
		r.reset()
	}

	start := len(r.text)
	switch sent := sent.(type) {
	case nil:
		r.addNull()
		return nil
	case []byte:
		return r.addSelected(t.column, sent)
	case int64:
		r.text = strconv.AppendInt(r.text, sent, 10)
	case uint64:
		r.text = strconv.AppendUint(r.text, sent, 10)
	case float64:
		r.text = appendFloat(r.text, t.column, sent)
	default:
		return fmt.Errorf("column %s: the server sent a %T", t.column.Name, sent)
	}

	r.endValue(start)
	return nil
}

func (r *Row) addSelected(c *Column, sent []byte) error {
	start := len(r.text)
	switch {
	case c.HasLabels():
		digits, labels, _ := bytes.Cut(sent, []byte{':'})
		number, err := strconv.ParseUint(string(digits), 10, 64)
		r.addLabels(r.toUTF8(c, labels), number)
		return err
	case c.IsString() && c.Alias == "", c.Type == gomysql.MYSQL_TYPE_GEOMETRY, c.Type == gomysql.MYSQL_TYPE_VECTOR:
		r.addString(c, sent)
		return nil
	case c.Type == gomysql.MYSQL_TYPE_BIT:
		r.text = strconv.AppendUint(r.text, (&input{rest: sent}).big(len(sent)), 10)
	case c.Type == gomysql.MYSQL_TYPE_JSON:
		r.text = jsontext.AppendCompact(r.text, sent)
	case c.Type == gomysql.MYSQL_TYPE_NEWDECIMAL:
		r.text = jsontext.AppendString(r.text, trimZeros(sent)) // of ZEROFILL
	case c.Type == gomysql.MYSQL_TYPE_LONGLONG:
		var isNumber bool
		if r.text, isNumber = jsontext.AppendHugeUint(r.text, sent); !isNumber {
			return fmt.Errorf("column %s: the server sent a BIGINT as text", c.Name)
		}
	default:
		r.text = jsontext.AppendString(r.text, sent)
	}

	r.endValue(start)
	return nil
}
