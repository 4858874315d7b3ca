package replica

import (
	"context"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
)

// countedRows are 30 rows of a megabyte, each beginning with its number.
type countedRows struct{ read byte }

func (c *countedRows) Each(_ context.Context, each func(db.Row) error) (err error) {
	for row := (db.Row{make([]byte, 1<<20)}); err == nil && c.read < 30; err = each(row) {
		c.read++
		row[0][0] = c.read
	}

	return err
}

func TestNoRowPassesBeforeItsWitness(t *testing.T) {
	var source countedRows
	var witnessed, passed byte
	rows := witnessedRows{&source, func(context.Context) error { witnessed = source.read; return nil }}
	err := rows.Each(t.Context(), func(row db.Row) error {
		if passed++; row[0][0] != passed || passed > witnessed || witnessed > passed+12 {
			t.Errorf("row %d is number %d, and the witness covers %d", row[0][0], passed, witnessed)
		}

		return nil
	})
	if err != nil || passed != 30 {
		t.Errorf("got %d rows and %v", passed, err)
	}
}
