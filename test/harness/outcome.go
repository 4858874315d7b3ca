package harness

import (
	"encoding/json"
	"testing"
)

// Outcome is a line in the table at the end of make test: what became of the records of an output that was
// attacked.
type Outcome struct {
	Output, Faults         string
	Records, Lost, Doubled int
}

// ReportOutcome fails the test unless each record was written exactly once. ids is the number of
// different records in rows.
func ReportOutcome(t testing.TB, output, faults string, records, rows, ids int) {
	t.Helper()
	o := Outcome{Output: output, Faults: faults, Records: records, Lost: max(0, records-ids), Doubled: rows - min(ids, records)}
	if o.Lost != 0 || o.Doubled != 0 {
		t.Errorf("%s, %s: of %d records %d are lost and %d are doubled", output, faults, records, o.Lost, o.Doubled)
	}

	line, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}

	t.Attr("outcome", string(line))
}
