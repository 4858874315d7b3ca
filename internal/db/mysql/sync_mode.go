package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

const (
	lenientMode = "NO_ENGINE_SUBSTITUTION,ERROR_FOR_DIVISION_BY_ZERO,NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES"
	// SyncMode is the sql_mode of a sync within MySQL. It takes each date and id that a source can hold, and truncates nothing.
	SyncMode = "STRICT_ALL_TABLES," + lenientMode
)

// MaxInvalidEnums is about how many a statement may have, so that the server can list all of its warnings. MySQL
// lists 1024, and only an administrator may change that.
const MaxInvalidEnums = 400

const codeTruncated = 1265

// harmlessWarnings are about a statement, and not its values: deprecated syntax, and the format of the binary log.
var harmlessWarnings = []uint16{1287, 1592, 1681}

// WriteInvalidEnums calls a function that runs one statement with the invalid value of an enum, which is an empty
// text. columns has a name for each such value.
//
// No strict mode takes that value, so the statement runs without one, and each other warning becomes its error. After an
// error, the caller must undo the statement. The session has the SyncMode before and afterwards.
func WriteInvalidEnums(ctx context.Context, conn *sql.Conn, columns []string, write func() error) error {
	if _, err := conn.ExecContext(ctx, "SET sql_mode = ? /*M!100000 , max_error_count = 65535 */", lenientMode); err != nil {
		return fmt.Errorf("mysql: set sql_mode: %w", err)
	}

	err := write()
	if err == nil {
		err = checkWarnings(ctx, conn, columns)
	}

	if err := setMode(ctx, conn, SyncMode); err != nil {
		return err
	}

	return err
}

func checkWarnings(ctx context.Context, conn *sql.Conn, columns []string) (refusal error) {
	expected, names := len(columns), slices.Compact(slices.Sorted(slices.Values(columns)))
	warning := mysql.MySQLError{SQLState: [5]byte([]byte("01000"))}
	isNamed := func(name string) bool { return strings.Contains(warning.Message, name) }

	var level string
	var listed, total int
	err := sqlrows.Query(ctx, conn, "SHOW WARNINGS").Each([]any{&level, &warning.Number, &warning.Message}, func() {
		switch listed++; {
		case refusal != nil, level == "Note", slices.Contains(harmlessWarnings, warning.Number):
		case warning.Number == codeTruncated && expected > 0 && slices.ContainsFunc(names, isNamed):
			expected--
		default:
			refusal = new(warning)
		}
	})
	if err == nil {
		err = conn.QueryRowContext(ctx, "SELECT @@warning_count").Scan(&total)
	}

	if err != nil {
		return fmt.Errorf("mysql: read the warnings: %w", err)
	}

	if refusal == nil && total-listed > expected {
		return fault.Permanent(errors.New("mysql: a statement may have changed values, and the server doesn't list all of its warnings"), "raise max_error_count in the target")
	}

	return refusal
}
