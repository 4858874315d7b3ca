package create

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/message"
)

// Literal returns the Server of MySQL or SQLite.
func Literal(d dialect.Dialect, conn *sql.Conn) Server {
	if d == dialect.MySQL {
		return mysqlServer{literalServer{conn}}
	}

	return sqliteServer{literalServer{conn}}
}

type (
	literalServer struct{ conn *sql.Conn }
	mysqlServer   struct{ literalServer }
	sqliteServer  struct{ literalServer }
)

func (s literalServer) Exists(ctx context.Context, query string, args ...any) (exists bool, err error) {
	err = s.conn.QueryRowContext(ctx, "SELECT EXISTS ("+query+")", args...).Scan(&exists)
	return exists, err
}

func (s mysqlServer) describe(ctx context.Context, table *tableinfo.Table) (string, error) {
	return mysql.Catalog{DB: s.conn}.ShowCreate(ctx, table.Source.Schema, table.Source.Table)
}

func (s mysqlServer) typeOf(ctx context.Context, column *inferredColumn) (string, error) {
	types, err := newMySQLTypes(ctx, s.conn, []inferredColumn{*column})
	types.isPortable, types.isNarrow = true, column.source.Size > inferredKeyChars

	typ := types.typeOf(column)
	if kind := mysql.DescribeColumn("", typ).Type; !column.isKey && (kind == message.TypeText || kind == message.TypeEnum) {
		typ += " COLLATE utf8mb4_bin" // the table's character set may lack some letters
	}

	return typ, err
}

func (s mysqlServer) alterSQL(ctx context.Context, table *tableinfo.Table, alterations []alteration) ([]string, error) {
	definition, err := s.describe(ctx, table)
	if err != nil {
		return nil, err
	}

	var clauses []string
	for _, column := range alterations {
		verb, attributes := "MODIFY", ""
		switch column.change {
		case isNew:
			verb = "ADD"
		case unchanged, widened:
			if attributes, err = keptAttributes(definition, column); err != nil {
				return nil, err
			}
		}

		clauses = append(clauses, verb+" COLUMN "+column.quoted+" "+column.typ+attributes)
	}

	return []string{"ALTER TABLE " + table.Name + " " + strings.Join(clauses, ", ")}, nil
}

var (
	notNull      = regexp.MustCompile(`^([^']*?) NOT NULL`)
	textDefault  = regexp.MustCompile(`^([^']*? DEFAULT )('(?:[^'\\]|''|\\.)*')`)
	clockDefault = regexp.MustCompile(`(?i)(DEFAULT|ON UPDATE) current_timestamp(\(\d?\))?`)
)

// keptAttributes returns what follows the type of a column, such as its default and its comment. MODIFY COLUMN
// removes what it doesn't repeat.
func keptAttributes(definition string, column alteration) (string, error) {
	_, rest, ok := strings.Cut(definition, "\n  "+column.quoted+" "+column.was)
	if !ok {
		return "", connectors.Permanent(fmt.Errorf("can't find column %s in the table's definition", column.quoted), "change the column yourself")
	}

	line, _, _ := strings.Cut(rest, "\n")
	attributes := strings.TrimSuffix(line, ",")
	if column.allowsNull {
		attributes = notNull.ReplaceAllString(attributes, "$1 NULL")
	}

	switch {
	case column.change == unchanged:
	case strings.HasPrefix(column.typ, "long"): // it takes only an expression
		attributes = textDefault.ReplaceAllString(attributes, "$1($2)")
	case strings.Contains(mysql.BaseType(column.typ), "time"): // the clock must have the digits of its column
		attributes = clockDefault.ReplaceAllString(attributes, "$1 current_timestamp(6)")
	}

	return attributes, nil
}

func (s sqliteServer) describe(ctx context.Context, table *tableinfo.Table) (string, error) {
	found, _, err := sqlite.ReadDefinition(ctx, s.conn, table.Source.Schema, table.Source.Table)
	return found.SQL, err
}

func (sqliteServer) typeOf(_ context.Context, column *inferredColumn) (string, error) {
	return sqliteTypeOf(column), nil
}

var strictTable = regexp.MustCompile(`(?i)\)[^)]*\bstrict\b[^)]*$`)

// alterSQL replaces a column to change its type, which makes it the last one.
func (s sqliteServer) alterSQL(ctx context.Context, table *tableinfo.Table, alterations []alteration) (statements []string, err error) {
	definition, err := s.describe(ctx, table)
	alter, spare := "ALTER TABLE "+table.Name+" ", fmt.Sprintf("mqb_%x", uint64(table.Shape.Digest))

	for _, column := range alterations {
		if column.typ == "boolean" && strictTable.MatchString(definition) {
			column.typ = "integer"
		}

		switch column.change {
		case isNew:
			statements = append(statements, alter+"ADD COLUMN "+column.quoted+" "+column.typ)
		case settled, becomesText:
			statements = append(statements, alter+"ADD COLUMN "+spare+" "+column.typ, "UPDATE "+table.Name+" SET "+spare+" = "+column.quoted,
				alter+"DROP COLUMN "+column.quoted, alter+"RENAME COLUMN "+spare+" TO "+column.quoted)
		default:
			statements = append(statements, alter+"ALTER COLUMN "+column.quoted+" DROP NOT NULL")
		}
	}

	return statements, err
}
