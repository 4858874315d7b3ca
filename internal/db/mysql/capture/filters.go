package capture

import (
	"context"
	"slices"
	"strings"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
)

// HiddenFilters is the warning for LogFilters.IsHidden.
const HiddenFilters = "the user may not check whether binlog_do_db or binlog_ignore_db keeps changes out of the log"

// LogFilters are the options binlog_do_db and binlog_ignore_db.
type LogFilters struct {
	// IsHidden means that the user lacks the privilege REPLICATION CLIENT, which nothing else needs.
	IsHidden      bool
	only, ignored string
}

// Omits reports whether a database is known to be missing in the log.
func (f LogFilters) Omits(schema string) bool {
	if f.only != "" {
		return !slices.Contains(strings.Split(f.only, ","), schema)
	}

	return slices.Contains(strings.Split(f.ignored, ","), schema)
}

// ReadFilters returns the filters with folded names.
func (s *Server) ReadFilters(ctx context.Context) (filters LogFilters, err error) {
	if s.Settings["log_bin"] != "ON" {
		return filters, nil
	}

	targets := []any{new(any), new(any), &filters.only, &filters.ignored}
	if !s.IsMariaDB {
		targets = append(targets, new(any))
	}

	const codeSyntax = 1064
	if err = s.DB.QueryRowContext(ctx, "SHOW MASTER STATUS").Scan(targets...); dial.Code(err) == codeSyntax { // from MySQL 8.4
		err = s.DB.QueryRowContext(ctx, "SHOW BINARY LOG STATUS").Scan(targets...)
	}

	if IsDenied(err) {
		return LogFilters{IsHidden: true}, nil
	}

	if s.IgnoresCase {
		filters.only, filters.ignored = strings.ToLower(filters.only), strings.ToLower(filters.ignored)
	}

	return filters, s.report.WrapError("read the filters of the binary log", err)
}
