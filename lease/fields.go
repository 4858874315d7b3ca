package lease

import (
	"cmp"
	"slices"
	"time"
)

// maxDroppedFields bounds a FieldReport, since the input controls the names.
const maxDroppedFields = 100

// FieldReport has the fields that one generation of a route drops or doesn't find, in partitions that have read records.
type FieldReport struct {
	UID        string         `json:"uid"`
	Generation uint64         `json:"generation"`
	Dropped    []DroppedField `json:"dropped,omitempty"`
	Missing    []MissingField `json:"missing,omitempty"`
}

// DroppedField is a field for which a connector has no place. See connectors.DropSite.
type DroppedField struct {
	Name    string `json:"name"`
	Leg     string `json:"leg,omitempty"`
	Object  string `json:"object,omitempty"`
	Hint    string `json:"hint,omitempty"`
	IsInput bool   `json:"is_input,omitempty"`
	Records int64  `json:"records"`
	// IsFixed means that the object now has a place for it. Idle partitions don't notice that by themselves.
	IsFixed bool `json:"is_fixed,omitempty"`
	// At is when the node noticed the last drop or the fix. It is for display only.
	At time.Time `json:"at"`
}

// MissingField is a field that a step needs, and that no record has had.
type MissingField struct {
	Name string `json:"name"`
	// Step is the index among the route's steps, and Type is its name.
	Step int    `json:"step"`
	Type string `json:"type"`
	// Records may be 0. It leaves out changes that need not have all fields.
	Records int64 `json:"records"`
	// Similar is a field that a record did have.
	Similar    string `json:"similar,omitempty"`
	IfOptional string `json:"if_optional,omitempty"`
}

// MergeFieldReports joins the reports on one generation. A field is missing only if all of them miss it.
func MergeFieldReports(reports []FieldReport) (sum FieldReport) {
	for i, report := range reports {
		if i == 0 {
			sum = FieldReport{UID: report.UID, Generation: report.Generation, Missing: report.Missing}
		} else {
			sum.Missing = missingInBoth(sum.Missing, report.Missing)
		}

		for _, field := range report.Dropped {
			sum.addDropped(field)
		}
	}

	return sum
}

func missingInBoth(first, second []MissingField) (both []MissingField) {
	for _, field := range first {
		if at := slices.IndexFunc(second, func(other MissingField) bool { return other.Step == field.Step && other.Name == field.Name }); at >= 0 {
			field.Records, field.Similar = field.Records+second[at].Records, max(field.Similar, second[at].Similar)
			both = append(both, field)
		}
	}

	return both
}

func (r *FieldReport) addDropped(field DroppedField) {
	at, isKnown := slices.BinarySearchFunc(r.Dropped, field, func(a, b DroppedField) int {
		return cmp.Or(cmp.Compare(a.Leg, b.Leg), cmp.Compare(a.Object, b.Object), cmp.Compare(a.Hint, b.Hint), cmp.Compare(a.Name, b.Name))
	})
	if !isKnown {
		r.Dropped = slices.Insert(r.Dropped, at, field)[:min(len(r.Dropped)+1, maxDroppedFields)]
		return
	}

	known := &r.Dropped[at]
	known.Records += field.Records
	if field.At.After(known.At) || field.At.Equal(known.At) && !field.IsFixed {
		known.At, known.IsFixed = field.At, field.IsFixed
	}
}
