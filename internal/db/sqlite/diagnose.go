package sqlite

import (
	lib "modernc.org/sqlite/lib"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

// Diagnose recognizes the errors of SQLite. It has no code for a missing table.
func Diagnose(err error) cause.Cause {
	switch Code(err) & 0xff {
	case lib.SQLITE_BUSY, lib.SQLITE_LOCKED:
		return cause.Cause{Kind: cause.Locked, Object: "database", Hint: "let the program that writes to the file end its transaction"}
	case lib.SQLITE_FULL:
		return cause.Cause{Kind: cause.Full}
	case lib.SQLITE_READONLY:
		return cause.Cause{Kind: cause.ReadOnly}
	case lib.SQLITE_PERM, lib.SQLITE_AUTH:
		return cause.Cause{Kind: cause.Permission}
	}

	return cause.Cause{}
}
