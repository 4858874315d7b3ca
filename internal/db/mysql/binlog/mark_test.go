package binlog

import (
	"testing"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
)

// So a restore goes unnoticed if a new transaction gets both the GTID and the second of a lost one.
func TestMarksOfMariaDBDifferOnlyByTheirSecond(t *testing.T) {
	t.Parallel()
	markOf := func(second uint32, table string) (mark Mark) {
		for _, event := range []replication.Event{
			&replication.MariadbGTIDEvent{GTID: gomysql.MariadbGTID{ServerID: 1, SequenceNumber: 7}}, &replication.TableMapEvent{Table: []byte(table)},
		} {
			mark.Observe(&replication.BinlogEvent{Header: &replication.EventHeader{Timestamp: second}, Event: event})
		}

		return mark
	}

	lost, sameSecond, nextSecond := markOf(100, "lost"), markOf(100, "new"), markOf(101, "new")
	if lost.String() != "0-1-7@100000000" || sameSecond != lost || nextSecond == lost {
		t.Errorf("got %s, then %s in the same second, and %s in the next", lost, sameSecond, nextSecond)
	}
}

func FuzzParseMark(f *testing.F) {
	for _, text := range []string{"", "0-1-7@1700000000000000", "3e11fa4771ca11e19e33c80aa9429562:1@1700000000123456"} {
		if _, err := ParseMark(text); err != nil {
			f.Error(err)
		}

		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		if mark, err := ParseMark(text); err == nil && mark.String() != text {
			t.Errorf("%q became %q", text, mark)
		}
	})
}
