package db

import "context"

// Trier is a Session that can try the statements for a table.
type Trier interface {
	// Try runs those that create the table, or add its missing columns. It leaves nothing behind, and keeps no other
	// session waiting. A permanent error means that the target refuses them, and errors.ErrUnsupported that no table can
	// be tried. The session has term 0, and stays usable.
	Try(ctx context.Context, table Staged) error
}

// Sampler is a Source whose catalog has no columns.
type Sampler interface {
	// FindsExcluded reports whether a pattern of Selection.ExcludedColumns matches a field in a sample of the rows.
	FindsExcluded(ctx context.Context, table *Table, pattern string) (bool, error)
}

// CascadeWarning is for a foreign key of the target whose parent wasn't among the checked tables.
func CascadeWarning(table, parent string) Problem {
	return Problem{
		What: "a foreign key of the target deletes or changes rows of " + table + " when " + parent + " changes",
		Fix:  "-- Unless " + parent + " is synced too, remove the ON DELETE and ON UPDATE actions of that key.", IsWarning: true,
	}
}
