package replica

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
)

func TestOnlyAdjacentPartitionsArePurgedTogether(t *testing.T) {
	before := &db.Table{}
	for i := range 6 {
		before.Partitions = append(before.Partitions, db.Partition{ID: fmt.Sprint(i), Conditions: []db.Condition{{From: fmt.Append(nil, i), To: fmt.Append(nil, i+1)}}})
	}

	got := ""
	for _, removed := range findRemovals(before, &db.Table{Partitions: before.Partitions[3:4]}) {
		got += fmt.Sprintf("[%s,%s)", removed.Conditions[0].From, removed.Conditions[0].To)
	}

	if got != "[0,3)[4,6)" {
		t.Errorf("got %s", got)
	}
}
