package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
)

// snapshotOfReports has a node for each report. All have read records of the route r.
func snapshotOfReports(reports ...lease.FieldReport) *view.Snapshot {
	s := &view.Snapshot{Routes: map[string]lease.Route{"r": {UID: "u", Spec: "table: orders"}}, Statuses: map[string]lease.NodeStatus{"idle": {}}}
	for i, report := range reports {
		status := lease.NodeStatus{Partitions: []lease.PartitionStatus{{Route: "r", Counters: lease.Counters{Read: 1}}}}
		if report.UID = "u"; report.Missing != nil || report.Dropped != nil {
			status.Fields = map[string]lease.FieldReport{"r": report}
		}

		s.Statuses[fmt.Sprint(i)] = status
	}

	return s
}

func droppedIn(table string, second int64, isFixed bool) lease.FieldReport {
	return lease.FieldReport{Dropped: []lease.DroppedField{{Name: "coupon", Object: "table " + table, Records: 2, At: time.Unix(second, 0), IsFixed: isFixed}}}
}

func TestFieldWarningsJoinAllNodes(t *testing.T) {
	missing := func(records int64) lease.FieldReport {
		return lease.FieldReport{Missing: []lease.MissingField{{Name: "tenant", Records: records}}}
	}

	for name, test := range map[string]struct {
		snapshot *view.Snapshot
		want     string
	}{
		"all miss it":            {snapshotOfReports(missing(6), missing(0), missing(6)), "in 12 records"},
		"one has seen it":        {snapshotOfReports(missing(100), lease.FieldReport{}), "[]"},
		"too few records":        {snapshotOfReports(missing(6)), "[]"},
		"another generation":     {snapshotOfReports(lease.FieldReport{Generation: 7, Missing: missing(100).Missing}), "[]"},
		"two drop it":            {snapshotOfReports(droppedIn("a", 1, false), lease.FieldReport{}, droppedIn("a", 2, false)), `"coupon" (4 records)`},
		"one has seen the fix":   {snapshotOfReports(droppedIn("a", 1, false), droppedIn("a", 2, true)), "[]"},
		"dropped after the fix":  {snapshotOfReports(droppedIn("a", 3, false), droppedIn("a", 2, true)), "coupon"},
		"another table is fixed": {snapshotOfReports(droppedIn("a", 1, false), droppedIn("b", 2, true)), "table a "},
	} {
		if got := fmt.Sprint(fieldChecks(test.snapshot)); !strings.Contains(got, test.want) {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}

func TestTheRoleReadSeesNoTableThatARecordHasNamed(t *testing.T) {
	s := snapshotOfReports(droppedIn("orders", 1, false), droppedIn("orders_ann", 1, false))
	s.Redact()

	if got := fmt.Sprint(fieldChecks(s)); strings.Contains(got, "_ann") || !strings.Contains(got, "table orders ") {
		t.Error(got)
	}
}

func TestAWarningOfDropsEndsAndTheirCountStays(t *testing.T) {
	var dropped connectors.DroppedFields
	dropped.CounterAt(connectors.DropSite{IsIntended: true}, "coupon").Add(1)
	dropped.Counter("coupon").Add(1)

	check := func(what string, hour, read int64, want int) {
		if got := dropped.Report(time.Unix(hour*3600, 0), read); len(got) != want {
			t.Errorf("%s: %+v", what, got)
		}
	}
	check("a drop", 1, 1, 1)
	check("an idle route", 5, 1, 1)
	check("records without the field", 5, 2, 0)

	dropped.Counter("coupon").Add(1)
	check("a new drop", 5, 3, 1)

	dropped.Forget()
	if check("a changed route", 5, 3, 0); dropped.Counts()["coupon"] != 3 {
		t.Error(dropped.Counts())
	}
}
