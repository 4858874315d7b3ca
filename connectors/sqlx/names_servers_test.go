//go:build servers

package sqlx_test

import (
	"testing"

	"github.com/mqbridge/mqb/connectors/sqlx"
)

func TestASimilarNameMatchesNeitherOfTwoColumns(t *testing.T) {
	t.Parallel()
	db := newMirror(t, "PostgreSQL")
	db.exec(`CREATE TABLE t (name text, "Name" text)`)
	db.start(sqlx.Config{}).apply(t, newFeed().brokered(`{"NAME":"a"}`).brokered(`{"Name":"b"}`), "no field has a column")
	db.expect(`name, "Name"`, "-|b")
}
