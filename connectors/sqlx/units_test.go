//go:build servers

package sqlx_test

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
)

func TestNumbersWithUnitsReachTimeColumns(t *testing.T) {
	rows := func() *feed {
		rows := plainEvents(`{"id":1,"took":90000,"day":19000}`)
		rows.DescribeAll(&message.Table{System: message.SystemParquet, Columns: []message.Column{
			{Name: "id", Type: message.TypeInt, Size: 64},
			{Name: "took", Type: message.TypeInt, Size: 64, Unit: message.Unit{Type: message.TypeInterval, Tick: time.Millisecond}},
			{Name: "day", Type: message.TypeInt, Size: 64, Unit: message.Unit{Type: message.TypeDate, Tick: message.TickDay}},
		}})

		return rows
	}

	eachMirror(t, func(t *testing.T, db mirror) {
		db.exec("CREATE TABLE t (id int, took time, day date)")
		db.startOwner(sqlx.Config{}, 0, 1).apply(t, rows())
		db.expect("id, took, day", "1|00:01:30|2022-01-08")

		db.exec("DROP TABLE t")
		db.startOwner(creating, 0, 2).apply(t, rows())
		db.expect("id, took, day", db.choose("1|00:01:30|2022-01-08", "1|90000|2022-01-08", "1|90000|19000"))
	})
}
