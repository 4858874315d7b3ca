package db

import "context"

// Rename gives a table or some of its columns new names.
type Rename struct {
	// From and To are equal if only columns are renamed.
	From, To Name
	// Columns has the new name for each old one. They all change at once.
	Columns map[string]string
}

// Renamer is a Source that knows tables and columns only by their names, so that only its log tells what they were
// called before. Its streams are RenameStreams.
type Renamer interface {
	// Renames returns a reader of the renames after a position, also of tables that aren't selected. It doesn't connect yet.
	Renames(after Position) RenameLog
}

// RenameLog reads ahead of a Stream, and doesn't disturb it. It is for one goroutine at a time.
type RenameLog interface {
	// ReadUntil returns the renames since its last call, in their order, and the position after them.
	ReadUntil(ctx context.Context, goal Position) ([]Rename, Position, error)
	Close()
}

// RenameStream is the Stream of a Renamer.
type RenameStream interface {
	// LastRename returns the position after the last rename that Next has passed, or "". Another goroutine may call it.
	LastRename() Position
}

// Deriver is a Source whose rows can have values that the server has computed from other columns.
type Deriver interface {
	// FindDerived returns the columns from which each such column may be computed. earlier is a previous version, or nil.
	FindDerived(ctx context.Context, earlier, present *Table) (map[string][]string, error)
}
