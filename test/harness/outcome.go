package harness

import (
	"fmt"
	"testing"
)

// ReportOutcome fails the test unless each record was written exactly once. ids is the number of
// different records in rows. The counts become a row of the table at the end of make test.
func ReportOutcome(t testing.TB, output, faults string, records, rows, ids int) {
	t.Helper()
	lost, doubled := max(0, records-ids), rows-min(ids, records)
	if lost != 0 || doubled != 0 {
		t.Errorf("%s, %s: of %d records %d are lost and %d are doubled", output, faults, records, lost, doubled)
	}

	t.Attr("outcome", fmt.Sprintf("%s\t%s\t%d\t%d\t%d", output, faults, records, lost, doubled))
}
