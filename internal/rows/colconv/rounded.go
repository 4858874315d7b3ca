package colconv

// RoundedFields collects the fields of one record that were rounded without on_inexact. They are reported
// only at its end, since an encoder may still refuse the record, or try another encoding.
type RoundedFields struct {
	// Report gets the name of the field for each value. It may be nil.
	Report func(field string)

	names []string
}

// Add notes a rounded value.
func (r *RoundedFields) Add(field string) {
	if r.Report != nil {
		r.names = append(r.names, field)
	}
}

// Len returns the number of values since the last End.
func (r *RoundedFields) Len() int { return len(r.names) }

// Truncate forgets all but the first n values.
func (r *RoundedFields) Truncate(n int) { r.names = r.names[:n] }

// End ends a record. It reports the values unless the record is refused.
func (r *RoundedFields) End(refusal error) {
	if refusal == nil {
		for _, name := range r.names {
			r.Report(name)
		}
	}

	r.Truncate(0)
}
