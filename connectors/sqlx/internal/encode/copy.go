package encode

import (
	"bytes"
	"io"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/tx"
)

// StageTable is the temporary table for upserts.
func (x *Target) StageTable() string { return "pg_temp." + dialect.Postgres.QuoteNames(x.StageName) }

// NumberedTable is the temporary table for upserts whose keys may be repeated.
func (x *Target) NumberedTable() string {
	return "pg_temp." + dialect.Postgres.QuoteNames(x.StageName+"_numbered")
}

type copyStatementKey struct {
	kind     RowKind
	distinct bool
}

// CopyStatement is the SQL for rows of one kind.
type CopyStatement struct {
	Copy  string // COPY … FROM STDIN
	After string // the upsert in the same round trip, or ""
	Stage string // the temporary table, with an upsert
}

// CopyStatement returns the SQL for rows of a kind. distinct means that keys may be repeated;
// the last row of a key is written, or the last one with its highest version.
func (x *Target) CopyStatement(kind RowKind, distinct bool) *CopyStatement {
	x.mu.Lock()
	defer x.mu.Unlock()
	at := copyStatementKey{kind, distinct}
	f := x.statements[at]
	if f != nil {
		return f
	}

	f = &CopyStatement{}
	x.statements.Put(at, f)

	columns := x.ColumnsOf(kind)
	list := dialect.Postgres.QuoteNames(x.ColumnNames(columns)...)
	from := " (" + list + ") FROM STDIN" + FormatClause(kind)
	if x.Key == nil {
		f.Copy = "COPY " + x.Table.Name + from
		return f
	}

	f.Stage = x.StageTable()
	if distinct {
		f.Stage = x.NumberedTable()
	}

	key := dialect.Postgres.QuoteNames(x.ColumnNames(x.Key)...)
	f.Copy = "COPY " + f.Stage + from
	var b strings.Builder
	b.WriteString("; " + x.InsertInto(columns, dialect.Postgres) + "SELECT ")
	if distinct {
		order := dialect.Postgres.QuoteNames(x.orderColumn) + " DESC"
		if x.Version >= 0 {
			order = dialect.Postgres.QuoteNames(x.Columns[x.Version].Name) + " DESC, " + order
		}

		b.WriteString("DISTINCT ON (" + key + ") " + list + " FROM " + f.Stage + " ORDER BY " + key + ", " + order)
	} else {
		// Partitions that write the same keys lock them in the same order, so that they can't
		// deadlock. Sorted keys also fill the index faster.
		b.WriteString(list + " FROM " + f.Stage + " ORDER BY " + key)
	}

	b.WriteString(x.OnConflict(columns, dialect.Postgres))
	f.After = b.String()
	return f
}

// KeyRanksSQL returns a query for the rank of each key in NumberedTable, in the order of the rows.
func (x *Target) KeyRanksSQL() string {
	key := dialect.Postgres.QuoteNames(x.ColumnNames(x.Key)...)
	return "SELECT dense_rank() OVER (ORDER BY " + key + ") FROM " + x.NumberedTable() + " ORDER BY " + dialect.Postgres.QuoteNames(x.orderColumn)
}

// CreateStageSQL returns the statements that create the temporary tables. Their columns have the same types as the
// target, but no constraints, so that errors come from the target.
func (x *Target) CreateStageSQL() []string {
	return []string{
		"CREATE TEMPORARY TABLE IF NOT EXISTS " + x.StageTable() + " ON COMMIT DELETE ROWS AS SELECT " + dialect.Postgres.QuoteNames(x.allNames()...) + " FROM " + x.Table.Name + " WITH NO DATA",
		"CREATE TEMPORARY TABLE IF NOT EXISTS " + x.NumberedTable() + " (LIKE " + x.StageTable() + ", " + dialect.Postgres.QuoteNames(x.orderColumn) + " bigint GENERATED ALWAYS AS IDENTITY (CACHE 1000)) ON COMMIT DELETE ROWS",
	}
}

// FormatClause returns the format option of COPY for rows of a kind.
func FormatClause(kind RowKind) string {
	if kind&TextRow != 0 {
		return ""
	}

	return " (FORMAT binary)"
}

// CopyReader reads rows [i, j) in the format of COPY. They must have the same kind.
func CopyReader(txn *tx.Txn, i, j int) io.Reader {
	return CopyStream(txn.Kind(i), bytes.NewReader(txn.Encoded(i, j)))
}

// CopyStream adds what COPY needs around encoded rows of one kind.
func CopyStream(kind RowKind, rows io.Reader) io.Reader {
	if kind&TextRow != 0 {
		return rows
	}

	return io.MultiReader(bytes.NewReader(BinaryHeader), rows, bytes.NewReader(BinaryTrailer))
}
