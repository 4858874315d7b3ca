package letters

import (
	"context"
	"math"

	lib "modernc.org/sqlite/lib"

	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/sqlite"
)

// lettersPerPage keeps a read lock of SQLite to a few milliseconds.
const lettersPerPage = 500

// ScanLetters implements letter.Scanner.
func (s Archive) ScanLetters(ctx context.Context, visit func(*letter.Letter) error) error {
	return s.withTable(ctx, func(t *letterTable) error {
		if t.dialect != dialect.SQLite {
			return t.read(ctx, false, visit)
		}

		return t.scanInPages(ctx, visit)
	})
}

// scanInPages holds no lock while it visits letters. Without WAL, a reader of SQLite blocks every commit to the file.
func (t *letterTable) scanInPages(ctx context.Context, visit func(*letter.Letter) error) error {
	// A table WITHOUT ROWID has a primary key instead, which is the id of a letter.
	key, last := "_rowid_", any(int64(math.MinInt64))
	_, err := t.db.ExecContext(ctx, "SELECT _rowid_ FROM "+t.name+" LIMIT 0") // #nosec G202 -- the name is quoted
	if sqlite.Code(err) == lib.SQLITE_ERROR {
		key = "id"
	} else if err != nil {
		return err
	}

	query := t.selectSQL(false, key) + " WHERE " + key + " > ? ORDER BY " + key + " LIMIT ?"
	for {
		page, err := t.readPage(ctx, query, &last)
		if err != nil || len(page) == 0 {
			return err
		}

		for _, l := range page {
			if err := visit(l); err != nil {
				return err
			}
		}
	}
}

// readPage returns the letters after the key last, and advances it.
func (t *letterTable) readPage(ctx context.Context, query string, last *any) (page []*letter.Letter, err error) {
	rows, err := t.db.QueryContext(ctx, query, *last, lettersPerPage)
	if err != nil {
		return nil, err
	}
	defer rows.Close()

	for rows.Next() {
		l, err := scanLetter(rows, last)
		if err != nil {
			return nil, err
		}

		page = append(page, l)
	}

	return page, rows.Err()
}
