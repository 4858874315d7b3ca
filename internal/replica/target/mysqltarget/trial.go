package mysqltarget

import (
	"context"
	"errors"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Try implements db.Trier. No rollback undoes a definition, so it tries the columns and the key in a temporary table.
func (s *session) Try(ctx context.Context, table db.Staged) error {
	existing, err := s.ReadTable(ctx, table.Name)
	if err != nil {
		return s.Wrap(err, "look at table", table.Name)
	}

	table.Staging.Schema = "" // its database may not exist yet
	for _, isNarrow := range []bool{false, true} {
		create := strings.Replace(s.ddl.createTable(table, existing, nil, isNarrow), "CREATE", "CREATE TEMPORARY", 1)
		if err = s.define(ctx, table.Staging, create, "DROP TEMPORARY TABLE "+s.QuotePlaced(table.Staging)); mysql.Code(err) != codeRowTooLarge {
			break
		}
	}

	switch {
	case isDenied(err):
		grant, err := grantSQL(ctx, s.schema, temporaryProbe.right, s.target.config.Database())
		if err != nil {
			return s.Wrap(err, "read the name of the user", db.Name{})
		}

		return &fault.Error{Err: errors.ErrUnsupported, Hint: grant}
	case mysql.Code(err) != 0 && fault.Classify(classifyMySQL(err)) != fault.ClassConnection:
		return fault.Permanent(err, "")
	}

	return s.Wrap(err, "try table", table.Name)
}
