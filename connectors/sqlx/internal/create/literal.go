package create

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/message"
)

// LiteralTable creates a table of MySQL or SQLite for the messages. It calls exec with each statement that it tries.
func LiteralTable(ctx context.Context, conn *sql.Conn, cfg *config.Endpoint, messages *message.Batch, plan *Plan, exec func(statement string) error) error {
	columns, err := inferColumns(cfg, messages, plan)
	if err != nil {
		return refuseCreate(err)
	}

	typeOf, types := sqliteTypeOf, mysqlTypes{}
	if cfg.Dialect() == dialect.MySQL {
		if types, err = newMySQLTypes(ctx, conn, columns); err != nil {
			return err
		}

		typeOf = types.typeOf
	}

	for {
		statement, err := createSQL(cfg, columns, typeOf)
		if err != nil {
			return refuseCreate(err)
		}

		if err = exec(plan.withComment(statement)); err == nil || !types.yieldTo(err) {
			return err
		}
	}
}

func sqliteTypeOf(column *inferredColumn) string {
	if column.system == message.SystemSQLite || column.source.Type != message.TypeUnknown {
		return sqlite.TypeOf(column.system, column.source)
	}

	return column.kind.typeIn(dialect.SQLite)
}

// mysqlTypes chooses the types of a table in MySQL or MariaDB. What these can create depends on their
// version and their settings, so it tries the closest types first.
type mysqlTypes struct {
	keyBytes     map[string]int // what each text and binary column of the key may take
	keyCollation string
	// isPortable avoids types that only some servers have. isNarrow avoids varchar and varbinary, of which
	// a row holds only 64 KB.
	isPortable, isNarrow bool
}

const (
	maxKeyBytes = 3072
	// fixedKeyBytes is enough for any other column of a key, such as an address that becomes text.
	fixedKeyBytes = 180
	bytesPerChar  = 4
	// inferredKeyChars is the length of a text in a key if no table describes it.
	inferredKeyChars = 255
)

func newMySQLTypes(ctx context.Context, conn *sql.Conn, columns []inferredColumn) (mysqlTypes, error) {
	// utf8mb4_bin ignores spaces at the end, so "a" and "a " would be one key.
	types := mysqlTypes{keyBytes: map[string]int{}, keyCollation: "utf8mb4_bin"}
	err := conn.QueryRowContext(ctx, `SELECT collation_name FROM information_schema.collations
		WHERE collation_name IN ('utf8mb4_nopad_bin', 'utf8mb4_0900_bin') ORDER BY 1 DESC LIMIT 1`).Scan(&types.keyCollation)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return types, err
	}

	var flexible []*inferredColumn
	left := maxKeyBytes
	for i := range columns {
		if column := &columns[i]; column.isKey && wantedKeyBytes(column) > 0 {
			flexible = append(flexible, column)
		} else if column.isKey {
			left -= fixedKeyBytes
		}
	}

	// Short columns get what they want, and the others share the rest.
	slices.SortStableFunc(flexible, func(a, b *inferredColumn) int { return cmp.Compare(wantedKeyBytes(a), wantedKeyBytes(b)) })
	for i, column := range flexible {
		types.keyBytes[column.name] = min(wantedKeyBytes(column), left/(len(flexible)-i))
		left -= types.keyBytes[column.name]
	}

	return types, nil
}

// closestMySQLType returns the type of a column, whatever the limits of its table.
func closestMySQLType(column *inferredColumn) string {
	return cmp.Or(mysql.TypeOf(column.system, column.source), column.kind.typeIn(dialect.MySQL))
}

// wantedKeyBytes returns how many bytes of an index a text or binary column can use, and 0 for others.
func wantedKeyBytes(column *inferredColumn) int {
	created := mysql.DescribeColumn("", closestMySQLType(column))
	switch {
	case mysql.BaseType(created.Native) == "set":
		return 0
	case created.Type == message.TypeBytes:
		return cmp.Or(created.Size, maxKeyBytes)
	case created.Type != message.TypeText && created.Type != message.TypeJSON:
		return 0
	case column.source.Type == message.TypeUnknown:
		return inferredKeyChars * bytesPerChar
	}

	return cmp.Or(created.Size*bytesPerChar, maxKeyBytes)
}

func (t *mysqlTypes) typeOf(column *inferredColumn) string {
	if t.isPortable && !isPortableType(column.source) {
		portable := *column
		portable.source.Native = ""
		column = &portable
	}

	typ := closestMySQLType(column)
	created := mysql.DescribeColumn("", typ)
	keyBytes, isFlexibleKey := t.keyBytes[column.name]
	switch base := mysql.BaseType(typ); {
	case isFlexibleKey && created.Type == message.TypeBytes:
		if created.Size == 0 || created.Size > keyBytes {
			return fmt.Sprintf("varbinary(%d)", keyBytes)
		}
	case isFlexibleKey:
		if created.Size == 0 || created.Size*bytesPerChar > keyBytes {
			typ = fmt.Sprintf("varchar(%d)", keyBytes/bytesPerChar)
		}

		return typ + " COLLATE " + t.keyCollation
	case column.isKey && base == "longtext": // in place of inet6
		return fmt.Sprintf("varchar(%d)", fixedKeyBytes/bytesPerChar)
	case base == "timestamp" && column.isKey: // older servers would add ON UPDATE
		return fmt.Sprintf("%s DEFAULT current_timestamp(%d)", typ, created.Scale)
	case base == "timestamp":
		return typ + " NULL"
	case t.isNarrow && (base == "varchar" || base == "char"):
		return "longtext"
	case t.isNarrow && base == "varbinary":
		return "longblob"
	}

	return typ
}

// isPortableType reports whether all servers know a type that one of them has.
func isPortableType(column message.Column) bool {
	const maxDecimalScale = 30 // MariaDB has more
	return column.Scale <= maxDecimalScale && !slices.Contains([]string{"uuid", "inet4", "inet6", "vector", "geomcollection"}, mysql.BaseType(column.Native))
}

// yieldTo reports whether other types may avoid an error of CREATE TABLE, and chooses them from now on.
func (t *mysqlTypes) yieldTo(err error) bool {
	const syntax, scaleTooBig, unknownType, rowTooLarge = 1064, 1425, 4161, 1118
	switch code := mysql.Code(err); {
	case !t.isPortable && (code == syntax || code == scaleTooBig || code == unknownType):
		t.isPortable = true
	case !t.isNarrow && code == rowTooLarge:
		t.isNarrow = true
	default:
		return false
	}

	return true
}
